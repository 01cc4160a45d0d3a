//! Serves the three files of the web UI, which `build.rs` has joined and compressed.

use std::sync::OnceLock;

use actix_web::http::header::{
    AcceptEncoding, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, Encoding, VARY,
};
use actix_web::{HttpMessage, HttpRequest, HttpResponse, Resource, web};
use quorate_protocol::hex::hex;
use sha2::{Digest, Sha256};

use super::security_headers;
use crate::http::{READ, Web, at};

struct File {
    path: &'static str,
    content_type: &'static str,
    plain: &'static [u8],
    gzip: &'static [u8],
    tag: OnceLock<String>,
}

macro_rules! built {
    ($path:literal, $name:literal, $content_type:literal) => {
        File {
            path: $path,
            content_type: concat!($content_type, "; charset=utf-8"),
            plain: include_bytes!(concat!(env!("OUT_DIR"), "/", $name)),
            gzip: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".gz")),
            tag: OnceLock::new(),
        }
    };
}

static FILES: [File; 3] = [
    built!("/ui/", "index.html", "text/html"),
    built!("/ui/style.css", "style.css", "text/css"),
    built!("/ui/main.js", "main.js", "text/javascript"),
];

pub(crate) fn routes() -> impl Iterator<Item = Resource> {
    FILES.iter().map(|file| {
        at(file.path, READ).get(move |request: HttpRequest, web: web::Data<Web>| async move {
            file.response(&request, &web)
        })
    })
}

impl File {
    /// Browsers keep the file, but ask before each use, so an upgrade shows at the next load. The
    /// middleware turns this response into 304, which still carries the current policy.
    fn response(&self, request: &HttpRequest, web: &Web) -> HttpResponse {
        let tag = self.tag.get_or_init(|| hex(&Sha256::digest(self.gzip)[..8]));
        let mut response = HttpResponse::Ok();
        security_headers::add_headers(&mut response, request, &web.node_status);
        response
            .insert_header((CONTENT_TYPE, self.content_type))
            .insert_header((CACHE_CONTROL, "no-cache"))
            .insert_header((VARY, "accept-encoding"));
        if accepts_gzip(request) {
            response.insert_header((CONTENT_ENCODING, "gzip"));
            response.insert_header((ETAG, format!("\"{tag}-gz\""))).body(self.gzip)
        } else {
            response.insert_header((ETAG, format!("\"{tag}\""))).body(self.plain)
        }
    }
}

fn accepts_gzip(request: &HttpRequest) -> bool {
    let offered = [Encoding::gzip(), Encoding::identity()];
    let accepted = request.get_header::<AcceptEncoding>();
    accepted.and_then(|accepted| accepted.negotiate(offered.iter())) == Some(Encoding::gzip())
}
