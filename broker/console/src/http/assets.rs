//! The style sheets, scripts and icon, which are part of the binary.

use super::guard::header;
use super::response::{self, Response};
use flate2::Compression;
use flate2::read::GzEncoder;
use hyper::StatusCode;
use hyper::http::request::Parts;
use std::io::Read;
use std::sync::LazyLock;

macro_rules! assets {
    ($($name:literal),*) => { &[$(($name, include_bytes!(concat!("../../assets/", $name)))),*] };
}

const ASSETS: &[(&str, &[u8])] = assets![
    "base.css",
    "data.css",
    "icon.svg",
    "console.js",
    "dom.js",
    "forms.js",
    "records.js",
    "refresh.js",
    "times.js"
];

/// Changes with any of the files, so that browsers may keep what they load from it.
pub static DIRECTORY: LazyLock<String> = LazyLock::new(|| {
    format!(
        "/assets/{:08x}",
        ASSETS.iter().fold(0, |sum, (_, contents)| sum ^ ottla_records::crc32c(contents))
    )
});

/// Returns `None` if the path is not that of a file.
pub fn respond(request: &Parts, path: &str) -> Option<Response> {
    let path = Some(path).filter(|path| *path != "/favicon.ico").unwrap_or("/assets/icon.svg");
    // During an upgrade, another broker may have rendered the page.
    let (directory, file) = path.rsplit_once('/').filter(|_| path.starts_with("/assets/"))?;
    let caching = if directory == *DIRECTORY { "max-age=31536000, immutable" } else { "no-cache" };
    let (_, contents) = *ASSETS.iter().find(|(name, _)| *name == file)?;
    let content_type = match path.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    let (tag, mut compressed) = (format!("W/\"{:08x}\"", ottla_records::crc32c(contents)), Vec::new());
    let response = if header(request, "if-none-match") == tag {
        response::bytes(StatusCode::NOT_MODIFIED, content_type, "")
    } else if header(request, "accept-encoding").contains("gzip")
        && GzEncoder::new(contents, Compression::default()).read_to_end(&mut compressed).is_ok()
    {
        response::with_headers(
            response::bytes(StatusCode::OK, content_type, compressed),
            &[("content-encoding", "gzip")],
        )
    } else {
        response::bytes(StatusCode::OK, content_type, contents)
    };
    Some(response::with_headers(
        response,
        &[("etag", &tag), ("cache-control", caching), ("vary", "accept-encoding")],
    ))
}
