//! Backups and archives in the format of `age`.

use std::path::Path;
use std::process::Command;

use age::pq::Identity;
use age::secrecy::ExposeSecret;
use quorate_harness::{Cluster, Setup, run, run_with_input, split, wait_until};

use super::archive::Archive;
use super::{assert_filled, fill, quorate};

/// Writes a private key as Windows would save it, and returns the file and the public key.
fn new_key(dir: &Path, name: &str) -> (String, String) {
    let (key, file) = (Identity::generate(), dir.join(name));
    let text = format!("\u{feff}# a key\r\n{}\r\n", key.to_string().expose_secret());
    std::fs::write(&file, text).unwrap();
    (file.to_str().unwrap().to_owned(), key.to_public().to_string())
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_encrypted_backup_or_archive_shows_no_value_and_needs_its_key() {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, 50).await;
    let dir = cluster.dir.path();
    let [(key, public), (wrong, other)] = ["key", "wrong"].map(|name| new_key(dir, name));
    let archive = Archive::beside(&cluster);
    let follower = archive.follow(&cluster, &format!("--encrypt-to {public}"));
    archive.await_put(&cluster, "one").await;
    archive.await_put(&cluster, "value in the log").await;
    let history =
        |more: &str| run(archive.command(&cluster, &format!("history last --from DEST {more}")));
    assert_eq!(history("").code, Some(77));
    assert!(history(&format!("--identity {key}")).success().ends_with("\tvalue in the log\n"));
    for format in ["quorate", "etcd"] {
        let line = format!("backup save DEST.{format} --format {format} --encrypt-to {public}");
        run(archive.command(&cluster, &line)).success();
    }
    for source in ["DEST", "DEST.quorate", "DEST.etcd"] {
        let path = source.replace("DEST", &archive.place);
        assert_eq!(run(Command::new("grep").args(["-r", "value ", &path])).code, Some(1));
        for identity in [String::new(), format!("--identity {wrong}")] {
            let refused =
                run(archive.command(&cluster, &format!("backup verify {source} {identity}")));
            assert!(
                refused.code == Some(77) && refused.err.contains("--identity"),
                "{}",
                refused.err
            );
        }
        let mut new = Setup::new(quorate(), 1).prepare();
        run(archive.command(&new, &format!("restore {source} --identity {key} --after-loss")))
            .success();
        new.start_node(1);
        assert_filled(&new, 50).await;
    }
    drop(follower);
    let clear = run(archive.command(&cluster, "backup follow DEST"));
    assert!(clear.code == Some(78) && clear.err.contains("--unencrypted"), "{}", clear.err);
    let follower = archive.follow(&cluster, &format!("--encrypt-to {other}"));
    let by_new_key = format!("export --from DEST --identity {wrong}");
    wait_until("a base for the new key", || {
        run(archive.command(&cluster, &by_new_key)).code == Some(0)
    });
    drop(follower);
    let _follower = archive.follow(&cluster, "--unencrypted");
    let without_key = || run(archive.command(&cluster, "export --from DEST")).code == Some(0);
    wait_until("a base in clear text", without_key);
    let bytes = std::fs::read(format!("{}.quorate", archive.place)).unwrap();
    let verify = cluster.command(&["backup", "verify", "-", "--identity", &key]);
    assert_eq!(run_with_input(verify, &bytes[..bytes.len() - 1]).code, Some(76));
    let secret = std::fs::read_to_string(&key).unwrap().lines().nth(1).unwrap().to_owned();
    for given in [&key, &secret, &public[..40]] {
        let refused =
            run(archive.command(&cluster, &format!("backup save DEST.no --encrypt-to {given}")));
        assert!(refused.code == Some(2) && !refused.err.contains(&secret[20..]), "{}", refused.err);
    }
}

#[test]
fn no_message_repeats_a_private_key_wherever_it_stands() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("old"), "age-encryption.org/v1\n").unwrap();
    let key = Identity::generate();
    let (secret, public) = (key.to_string().expose_secret().to_owned(), key.to_public());
    for given in [format!("{public}\n{secret}"), format!("{public},{secret}"), secret[1..].into()] {
        for line in ["save new --encrypt-to", "verify old --identity"] {
            let mut command = Command::new(quorate());
            command.current_dir(&dir).args(["--endpoints", "127.0.0.1:1", "backup"]);
            let refused = run(command.args(split(line)).arg(&given));
            let is_about_keys = refused.err.contains("key") || refused.err.contains("KEY");
            assert!(refused.code != Some(0) && is_about_keys, "{}", refused.err);
            assert!(!refused.err.contains(&secret[20..40]) && refused.err.len() < 500, "{line}");
        }
    }
}

#[tokio::test]
async fn keys_work_in_upper_and_in_lower_case() {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, 1).await;
    let (file, public) = new_key(cluster.dir.path(), "key");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().to_lowercase()).unwrap();
    let saved = cluster.quorate(&["backup", "save", "-", "--encrypt-to", &public.to_uppercase()]);
    assert_eq!(saved.code, Some(0), "{}", saved.err);
    let verify = cluster.command(&["backup", "verify", "-", "--identity", &file]);
    run_with_input(verify, &saved.raw_out).success();
}

#[tokio::test]
#[ignore = "needs the program age"]
async fn the_program_age_and_quorate_read_each_others_files() {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, 5_000).await;
    let age = |line: &str, input: &[u8]| {
        let file = cluster.dir.path().join("input");
        std::fs::write(&file, input).unwrap();
        run(Command::new("age").args(split(line)).arg(file)).raw_out
    };
    let [classic, post_quantum] = [("classic", &[][..]), ("pq", &["-pq"])].map(|(name, flags)| {
        let key = cluster.dir.path().join(name).to_str().unwrap().to_owned();
        run(Command::new("age-keygen").args(flags).args(["-o", &key])).success();
        let public = run(Command::new("age-keygen").args(["-y", &key])).success().trim().to_owned();
        let ours = cluster.quorate(&["backup", "save", "-", "--encrypt-to", &public]).raw_out;
        let plain = age(&format!("--decrypt -i {key}"), &ours);
        let theirs = age(&format!("--encrypt -r {public}"), &plain);
        for bytes in [plain, theirs] {
            let verify = cluster.command(&["backup", "verify", "-", "--identity", &key]);
            assert!(run_with_input(verify, &bytes).success().contains("5000 keys"));
        }
        format!("--encrypt-to={public}")
    });
    let mixed = cluster.quorate(&["backup", "save", "-", &classic, &post_quantum]);
    assert!(mixed.code == Some(2) && mixed.err.contains("only one kind"), "{}", mixed.err);
    assert!(mixed.raw_out.is_empty());
}
