//! Finds the addresses of S3 and of STS, which issues a role's credentials. Amazon's addresses are
//! used only if nothing in the settings suggests another server.

use std::io;
use std::net::IpAddr;

use percent_encoding::percent_decode_str;
use ureq::http::Uri;

use super::aws_settings::{Section, Settings, invalid};
use super::signature::encoded_path;

/// Settings that have "endpoint" in their name, but hold no address.
const SWITCHES: [&str; 8] = [
    "account_id_endpoint_mode",
    "endpoint_discovery",
    "ec2_metadata_service_endpoint",
    "ignore_configured_endpoint_urls",
    "regional_endpoint",
    "use_accelerate_endpoint",
    "use_dualstack_endpoint",
    "use_fips_endpoint",
];

/// The bucket's URL, with a final `/`.
pub(super) fn bucket(settings: &Settings<'_>, name: &str) -> io::Result<Uri> {
    let own = configured(settings, "s3")?;
    let host = own.as_ref().and_then(Uri::host);
    let can_be_virtual = match host {
        Some(host) => host.trim_matches(['[', ']']).parse::<IpAddr>().is_err(),
        // Amazon's certificate does not cover a bucket with a dot in its name.
        None => !name.contains('.'),
    };
    let keys = ["s3.addressing_style", "addressing_style"];
    let style = settings.get(&["AWS_S3_ADDRESSING_STYLE"], &keys);
    let is_virtual = match style.or_else(|| services(settings).ok()??.word(keys[0])) {
        None | Some("auto") => own.is_none(),
        Some("virtual") => true,
        Some("path") => false,
        Some(_) => return Err(invalid("addressing_style must be auto, path or virtual")),
    };
    let server = own.map_or_else(|| amazon(settings, "s3"), Ok)?;
    let scheme = server.scheme_str().unwrap_or_default();
    let host = server.authority().map_or("", |it| it.as_str());
    let path = encoded_path(&percent_decode_str(server.path()).decode_utf8_lossy());
    address(&match is_virtual && can_be_virtual {
        true => format!("{scheme}://{name}.{host}{path}"),
        false => format!("{scheme}://{host}{path}{name}"),
    })
}

pub(super) fn sts(settings: &Settings<'_>) -> io::Result<Uri> {
    if let Some(own) = configured(settings, "sts")? {
        return Ok(own);
    }
    let is_amazon = |host: &str| host.trim_end_matches(".cn").ends_with(".amazonaws.com");
    if configured(settings, "s3")?.is_some_and(|s3| !s3.host().is_some_and(is_amazon)) {
        return Err(invalid("this S3 is not Amazon's, so a role needs AWS_ENDPOINT_URL_STS"));
    }
    amazon(settings, "sts")
}

pub(super) fn region(settings: &Settings<'_>) -> io::Result<String> {
    let region = settings.get(&["AWS_REGION", "AWS_DEFAULT_REGION"], &["s3.region", "region"]);
    let region = region.unwrap_or("us-east-1");
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(invalid("AWS_REGION is not a region such as eu-west-1"));
    }
    Ok(region.to_owned())
}

/// The address that the settings give to a service.
fn configured(settings: &Settings<'_>, service: &str) -> io::Result<Option<Uri>> {
    let variable = format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase());
    let key = format!("{service}.endpoint_url");
    let mut url = settings.get(&[&variable, "AWS_ENDPOINT_URL"], &[]);
    if url.is_none() {
        let keys = [&*key, &format!("{service}api.endpoint_url"), "endpoint_url"];
        url = services(settings)?.and_then(|it| it.word(&key)).or(settings.get(&[], &keys));
    }
    if url.is_some() && is_on(settings, "ignore_configured_endpoint_urls")? {
        return Err(invalid("remove either the endpoint or ignore_configured_endpoint_urls"));
    }
    url.map(address).transpose()
}

/// The section that the profile's `services` names.
fn services<'a>(settings: &'a Settings<'_>) -> io::Result<Option<&'a Section>> {
    let Some(name) = settings.get(&[], &["services"]) else { return Ok(None) };
    let section = settings.sections.get(&format!("services {name}")).filter(|it| !it.0.is_empty());
    let section =
        section.ok_or_else(|| invalid(format!("[services {name}] is missing or empty")))?;
    match section.0.keys().find(|key| is_stray(key) || *key == "endpoint_url") {
        Some(key) => Err(invalid(format!(
            "{key} in [services {name}] is not understood: indent endpoint_url under `s3 =`"
        ))),
        None => Ok(Some(section)),
    }
}

fn amazon(settings: &Settings<'_>, service: &str) -> io::Result<Uri> {
    if let Some(doubt) = doubt(settings) {
        return Err(invalid(format!(
            "{doubt}, so it is not clear which server is meant: correct that, or set AWS_ENDPOINT_URL"
        )));
    }
    let region = region(settings)?;
    // GovCloud's usual STS is its FIPS endpoint.
    let has_fips_name = service == "s3" || !region.starts_with("us-gov-");
    let fips = if is_on(settings, "use_fips_endpoint")? && has_fips_name { "-fips" } else { "" };
    let is_dual = is_on(settings, "use_dualstack_endpoint")? && service == "s3";
    let dual = if is_dual { ".dualstack" } else { "" };
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    address(&format!("https://{service}{fips}{dual}.{region}.amazonaws.com{suffix}"))
}

/// A sign that the operator has tried to name another server.
fn doubt(settings: &Settings<'_>) -> Option<String> {
    let variables = settings.environment.variables.keys().filter(|name| {
        let lower = name.to_ascii_lowercase();
        let is_ours = lower.starts_with("aws_") || lower.starts_with("s3_");
        is_ours
            && suggests_address(&lower)
            && *name != "AWS_ENDPOINT_URL"
            && !name.starts_with("AWS_ENDPOINT_URL_")
    });
    let keys = settings.sections.get(settings.profile).into_iter().flat_map(|it| it.0.keys());
    let stray = variables.chain(keys.filter(|key| is_stray(key))).next();
    settings.unread.clone().or(stray.map(|name| format!("the setting {name} is not understood")))
}

fn suggests_address(name: &str) -> bool {
    name.contains("endpoint") && !SWITCHES.iter().any(|switch| name.contains(switch))
}

/// Whether a key looks like a misspelled `endpoint_url` or `services`.
fn is_stray(key: &str) -> bool {
    key == "service" || (suggests_address(key) && key.rsplit('.').next() != Some("endpoint_url"))
}

fn is_on(settings: &Settings<'_>, key: &str) -> io::Result<bool> {
    let variable = format!("AWS_{}", key.to_ascii_uppercase());
    let value = settings.get(&[&variable], &[&format!("s3.{key}"), key]).unwrap_or("false");
    value.to_ascii_lowercase().parse().map_err(|_| invalid(format!("{key} must be true or false")))
}

fn address(url: &str) -> io::Result<Uri> {
    let uri = format!("{}/", url.trim_end_matches('/')).parse::<Uri>().ok();
    let is_plain = |uri: &Uri| {
        let has_no_port = uri.authority().is_some_and(|it| it.as_str() == it.host());
        matches!(uri.scheme_str(), Some("http" | "https"))
            && (has_no_port || uri.port_u16().is_some())
            && !url.contains(['@', '?', '#'])
    };
    uri.filter(is_plain).ok_or_else(not_an_address)
}

fn not_an_address() -> io::Error {
    invalid(
        "AWS_ENDPOINT_URL or endpoint_url is not an address such as https://s3.example.com:9000",
    )
}
