//! Prepares the three files of the web UI, plain and compressed, for `http/ui/files.rs` to embed.
//! Doing so here keeps the work and the compressor out of the binary, and needs no tool but cargo.

use std::error::Error;
use std::fs;
use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

#[path = "ui/bundle/mod.rs"]
mod bundle;

const PAGE: &str = "ui/page";

fn main() {
    println!("cargo::rerun-if-changed={PAGE}");
    if let Err(error) = prepare() {
        println!("cargo::error=the web UI in src/server/{PAGE}: {error}");
    }
}

fn prepare() -> Result<(), Box<dyn Error>> {
    write("index.html", &read("index.html")?)?;
    write("style.css", &style_sheets()?)?;
    write("main.js", &bundle::join("main.js", &read)?.lines().map(tight).collect::<String>())
}

/// Removes the spaces around a script's punctuation, up to where a string or a pattern may begin.
fn tight(line: &str) -> String {
    let (code, rest) = line.split_at(line.find(['"', '\'', '`', '/']).unwrap_or(line.len()));
    let marks = [" {", "{ ", " }", "} ", " (", ") ", " =", "= ", "=> ", ", ", ": ", " && ", " || "];
    marks.iter().fold(code.to_owned(), |code, mark| code.replace(mark, mark.trim())) + rest + "\n"
}

/// Joins all style sheets: `style.css` first, so that the others can override it, then by name.
fn style_sheets() -> Result<String, Box<dyn Error>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(PAGE)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.retain(|name| name.ends_with(".css") && !name.starts_with('.'));
    names.sort_by_key(|name| (name != "style.css", name.clone()));
    names.iter().map(|name| Ok(without_spaces(&bundle::compact(&read(name)?)))).collect()
}

/// Removes the spaces around a style sheet's punctuation, except in strings.
fn without_spaces(sheet: &str) -> String {
    let shorten = |(number, part): (usize, &str)| {
        let marks = if number % 2 == 0 { &[" {", "{ ", " }", "; ", ": ", ", "][..] } else { &[] };
        marks.iter().fold(part.to_owned(), |part, mark| part.replace(mark, mark.trim()))
    };
    sheet.split('"').enumerate().map(shorten).collect::<Vec<_>>().join("\"")
}

fn read(name: &str) -> Result<String, String> {
    fs::read_to_string(Path::new(PAGE).join(name)).map_err(|error| format!("{name}: {error}"))
}

fn write(name: &str, text: &str) -> Result<(), Box<dyn Error>> {
    let folder = std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?;
    let folder = Path::new(&folder);
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(text.as_bytes())?;
    fs::write(folder.join(name), text)?;
    fs::write(folder.join(format!("{name}.gz")), encoder.finish()?)?;
    Ok(())
}
