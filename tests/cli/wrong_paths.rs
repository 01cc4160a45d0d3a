//! A path that leads to something else is not called damaged.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_harness::{Finished, run, split};
use tempfile::TempDir;

use crate::quorate;

/// A folder with these files. A name that ends in a slash is a folder.
fn folder_with(files: &[&str]) -> TempDir {
    let folder = TempDir::new().unwrap();
    for name in files {
        let (above, file) = name.rsplit_once('/').unwrap_or(("", name));
        fs::create_dir_all(folder.path().join(above)).unwrap();
        if !file.is_empty() {
            fs::write(folder.path().join(name), "some text\n").unwrap();
        }
    }
    folder
}

fn typed(folder: &Path, line: &str) -> Finished {
    run(Command::new(quorate()).args(split(line)).current_dir(folder))
}

#[test]
fn a_wrong_data_directory_is_not_called_damaged() {
    let folder = folder_with(&[
        "empty/",
        "notes.txt",
        "parent/default/identity.toml",
        "var/log/syslog",
        "undone/peers.toml",
        "undone/quorate-a1b2/replaced-1/member/snap/db",
    ]);
    for (path, cause) in [
        ("missing", "it does not exist"),
        ("empty", "that its disk is mounted"),
        ("notes.txt", "it is a file"),
        ("parent", "Did you mean parent/default?"),
        ("var", "it has no node's files"),
        ("undone", "run: mv undone/quorate-a1b2/replaced-1/member undone/member"),
    ] {
        for line in [format!("doctor {path}"), format!("recover --from {path} --out new")] {
            let Finished { code, err, .. } = typed(folder.path(), &line);
            assert!(code == Some(65) && err.contains(cause), "{line}: {err}");
            assert!(!err.contains("damaged") && !err.contains("replace the"), "{line}: {err}");
        }
    }
    assert_eq!(folder.path().join("empty").read_dir().unwrap().count(), 0);
    assert!(!folder.path().join("missing").exists() && !folder.path().join("new").exists());
}

#[test]
fn recover_does_not_advise_recover() {
    let folder = folder_with(&["spoiled/identity.toml", "lost/peers.toml"]);
    for path in ["spoiled", "lost"] {
        let Finished { code, err, .. } =
            typed(folder.path(), &format!("recover --from {path} --out new"));
        assert!(code == Some(76) && err.contains("restore a backup"), "{err}");
        assert!(!err.contains("quorate recover"), "{err}");
    }
}

#[test]
fn a_text_file_is_not_called_a_damaged_backup() {
    let folder = folder_with(&["notes.txt"]);
    let Finished { code, err, .. } = typed(folder.path(), "backup verify notes.txt");
    assert!(code == Some(76) && err.contains("not a backup") && !err.contains("damaged"), "{err}");
}
