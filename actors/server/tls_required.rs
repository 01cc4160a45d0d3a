//! The answer to an unencrypted request when `tls.mode` is "require" (RFC 2817 §4.2).

const FOR_PROGRAMS: &str = r#"{"code":"tls_required","message":"this address takes encrypted connections only: use https:// or wss://, and name the CA's file (--ca, QUORATE_CA)"}"#;

/// The whole response: a link for a browser, and JSON for other clients.
pub(super) fn response(request: &str) -> String {
    let (content_type, body) = match page(request) {
        Some(page) => ("text/html; charset=utf-8", page),
        None => ("application/json", FOR_PROGRAMS.to_owned()),
    };
    format!(
        "HTTP/1.1 426 Upgrade Required\r\nupgrade: TLS/1.2\r\nconnection: upgrade, close\r\n\
         content-type: {content_type}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn page(request: &str) -> Option<String> {
    header(request, "accept").filter(|types| types.starts_with("text/html"))?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".:-[]_".contains(&byte);
    let host = header(request, "host").filter(|host| host.bytes().all(is_plain))?;
    Some(format!(
        "<!doctype html><html lang=\"en\"><title>Quorate</title>\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <meta name=\"color-scheme\" content=\"light dark\">\
         <p>This node takes encrypted connections only. \
         Open <a href=\"https://{host}/ui/\">https://{host}/ui/</a>.\
         <p>If the browser does not trust the certificate, it needs the cluster's ca.pem."
    ))
}

fn header<'a>(request: &'a str, wanted: &str) -> Option<&'a str> {
    let mut headers = request.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
}
