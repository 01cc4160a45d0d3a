//! An archive in a real server of S3 on loopback, also through a proxy that fails and delays.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_harness::{Cluster, Running, Setup, free_addresses, run, wait_until};
use quorate_raft::Random;

use super::archive::{Archive, await_status};
use crate::quorate;

const KEY: &str = "key-of-the-test";
const SECRET: &str = "secret-of-the-test";

fn start_minio(cluster: &Cluster, address: &str) -> Running {
    let dir = cluster.dir.path().join("minio");
    std::fs::create_dir_all(dir.join("bucket")).unwrap();
    let mut minio = Command::new("minio");
    minio
        .args(["server", "--quiet", "--address", address])
        .arg(&dir)
        .env("HOME", cluster.dir.path());
    minio.envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)]);
    minio.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CI_CD", "on")]);
    minio.env("MINIO_KMS_SECRET_KEY", format!("backups:{}=", "A".repeat(43)));
    let minio = Running::start(minio.stdout(Stdio::null()).stderr(Stdio::null()));
    wait_until("MinIO", || is_ready(address));
    minio
}

fn is_ready(address: &str) -> bool {
    // An open port is not enough. MinIO opens and closes its port once before it starts, to check
    // that the port is free (`CheckPortAvailability` in its source).
    let mut curl = Command::new("curl");
    curl.args(["-fs", "--noproxy", "*", "--max-time", "5"]);
    curl.arg(format!("http://{address}/minio/health/cluster"));
    run(curl).code == Some(0)
}

/// The credentials are in a profile of a file.
fn archive_at(cluster: &Cluster, address: &str, secret: &str) -> Archive {
    let file = cluster.dir.path().join(format!("credentials-{}", secret.len()));
    let text = format!("[ours]\r\naws_access_key_id = {KEY}\r\naws_secret_access_key={secret}\r\n");
    std::fs::write(&file, text).unwrap();
    let env = vec![
        ("AWS_ENDPOINT_URL_S3", format!("http://{address}")),
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap().to_owned()),
        ("AWS_PROFILE", "ours".to_owned()),
        ("AWS_ACCESS_KEY_ID", String::new()),
        ("NO_PROXY", "*".to_owned()),
        ("no_proxy", "*".to_owned()),
    ];
    Archive { place: "s3://bucket/a+b/ü&c".to_owned(), env, ..Archive::beside(cluster) }
}

/// Returns the address of a proxy that refuses, delays and cuts connections at random.
fn failing_proxy(server: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, server) = (listener.local_addr().unwrap().to_string(), server.to_owned());
    let mut chance = Random::new(1);
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (fault, bytes, server) = (chance.below(8), chance.below(3_000), server.clone());
            std::thread::spawn(move || relay(client, &server, fault, bytes));
        }
    });
    address
}

fn relay(mut client: TcpStream, server: &str, fault: u64, bytes: u64) -> io::Result<()> {
    let (up, down) = match fault {
        0 => {
            let _ = client.read(&mut [0; 4_096])?;
            let body = "<Error><Code>SlowDown</Code></Error>";
            return write!(
                client,
                "HTTP/1.1 503 Busy\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        }
        1 => (bytes, u64::MAX),
        // The server does the work, and its answer is lost.
        2 => (u64::MAX, bytes / 10),
        _ => (9 << 20, 9 << 20),
    };
    std::thread::sleep(Duration::from_millis(bytes / 30));
    let server = TcpStream::connect(server)?;
    let pump = |from: &TcpStream, mut to: &TcpStream, most| {
        let _ = io::copy(&mut from.take(most), &mut to);
        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| pump(&client, &server, up));
        pump(&server, &client, down);
    });
    Ok(())
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn an_archive_in_s3_outlives_failing_requests_and_an_outage() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    // Enough data that the base is uploaded in three parts.
    for number in 0..20 {
        client.put(format!("large/{number}"), vec![b'a' + number; 1_000_000]).await.unwrap();
    }
    let address = free_addresses(1).remove(0);
    let minio = start_minio(&cluster, &address);
    let archive = archive_at(&cluster, &failing_proxy(&address), SECRET);
    let _follower = archive.follow(&cluster, "--verbose");
    for value in ["one", "two", "three"] {
        archive.await_put(&cluster, value).await;
    }
    drop(minio);
    client.put("in the outage", "x").await.unwrap();
    wait_until("the alarm", || cluster.quorate(&["status"]).out.contains("lags"));
    let _minio = start_minio(&cluster, &address);
    archive.await_put(&cluster, "four").await;
    assert_eq!(archive.spans(&cluster).len(), 1);
    run(archive.command(&cluster, "backup verify DEST")).success();
    let mut new = Setup::new(quorate(), 1).prepare();
    run(archive.command(&new, "restore DEST")).success();
    new.start_node(1);
    new.leader().await;
    let export = ["--timeout-ms", "60000", "export"];
    assert!(new.quorate(&export).success() == cluster.quorate(&export).success());
    let said = archive.said();
    assert!(said.contains("S3: "), "no request has failed");
    assert!(!said.contains(KEY) && !said.contains(SECRET), "{said}");
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn a_list_of_several_pages_is_read_whole_and_a_wrong_setting_is_named() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let address = free_addresses(1).remove(0);
    let _minio = start_minio(&cluster, &address);
    let archive = archive_at(&cluster, &address, SECRET);
    // These names sort before the archive's files, and fill the first page of the bucket's listing.
    let mut curl = Command::new("curl");
    curl.args([
        "-fsS",
        "--noproxy",
        "*",
        "--retry",
        "9",
        "-Z",
        "--parallel-max",
        "8",
        "-XPUT",
        "-d",
        "x",
    ]);
    curl.args([
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "-H",
        "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    ]);
    curl.args([
        "-u",
        &format!("{KEY}:{SECRET}"),
        &format!("http://{address}/bucket/paged/line-0/[1-1001]"),
    ]);
    run(curl).success();
    let archive = Archive { place: "s3://bucket/paged/".to_owned(), ..archive };
    let _follower = archive.follow(&cluster, "");
    client.put("a", "b").await.unwrap();
    archive.await_put(&cluster, "one").await;
    archive.assert_equal_keys(&cluster, "");
    // MinIO checks the signature of the request for a role.
    let config = cluster.dir.path().join("aws-config");
    let role = "[profile role]\nrole_arn = arn:aws:iam::1:role/backup\nsource_profile = ours";
    std::fs::write(&config, role).unwrap();
    let mut verify = archive.command(&cluster, "backup verify DEST");
    verify.env("AWS_CONFIG_FILE", config).env("AWS_PROFILE", "role");
    verify.env("AWS_ENDPOINT_URL_STS", format!("http://{address}"));
    run(verify).success();
    let no_bucket = Archive { place: "s3://missing".to_owned(), ..archive };
    let wrong_secret = archive_at(&cluster, &address, "a-wrong-secret");
    for (archive, code, why) in [(no_bucket, 78, "NoSuchBucket"), (wrong_secret, 77, "Signature")] {
        let refused = run(archive.command(&cluster, "backup follow DEST"));
        assert!(refused.code == Some(code) && refused.err.contains(why), "{}", refused.err);
    }
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn a_follower_writes_nothing_while_its_bucket_has_another_archives_label() {
    let cluster = Cluster::start(quorate(), 1, "");
    let address = free_addresses(1).remove(0);
    let _minio = start_minio(&cluster, &address);
    let place = "s3://bucket/prod".to_owned();
    let archive = Archive { place, ..archive_at(&cluster, &address, SECRET) };
    let _follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "one").await;
    let label = |options: &[&str]| {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args([
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "-u",
            &format!("{KEY}:{SECRET}"),
        ]);
        curl.args(options).arg(format!("http://{address}/bucket/prod/archive.json"));
        run(curl).success()
    };
    let own = label(&[]);
    label(&["-XPUT", "-d", r#"{"format":1,"cluster":"other","id":1}"#]);
    let unsaved = cluster.client().await.put("unsaved", "x").await.unwrap().revision;
    await_status(&cluster, "another archive has taken the place", true);
    assert!(archive.spans(&cluster)[0]["to"]["revision"].as_u64().unwrap() < unsaved);
    label(&["-XPUT", "-d", &own]);
    archive.await_put(&cluster, "two").await;
    archive.assert_equal_keys(&cluster, "");
}

#[tokio::test]
#[ignore = "needs MinIO"]
async fn the_server_encrypts_small_and_large_files_as_the_settings_ask() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    // Enough data that the base is uploaded in two parts.
    for number in 0..9 {
        client.put(format!("large/{number}"), vec![b'a' + number; 1_000_000]).await.unwrap();
    }
    let address = free_addresses(1).remove(0);
    let _minio = start_minio(&cluster, &address);
    let curl = |options: &[&str], path: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args(["-u", &format!("{KEY}:{SECRET}")]);
        curl.args(options).arg(format!("http://{address}/bucket/{path}"));
        run(curl).success()
    };
    for (path, variable, value, header) in [
        ("s3", "AWS_SERVER_SIDE_ENCRYPTION", "AES256", "encryption: aes256"),
        ("kms", "AWS_SSE_KMS_KEY_ID", "backups", "key-id: arn:aws:kms:backups"),
    ] {
        let place = format!("s3://bucket/{path}");
        let mut archive = Archive { place, ..archive_at(&cluster, &address, SECRET) };
        archive.env.push((variable, value.to_owned()));
        let follower = archive.follow(&cluster, "");
        archive.await_put(&cluster, path).await;
        drop(follower);
        run(archive.command(&cluster, "backup verify DEST")).success();
        let list = curl(&[], &format!("?prefix={path}"));
        let keys =
            Vec::from_iter(list.split("<Key>").skip(1).filter_map(|it| it.split('<').next()));
        assert!(keys.len() >= 2, "{list}");
        for key in keys {
            let head = curl(&["--head"], key).to_ascii_lowercase();
            assert!(head.contains(header), "{key}: {head}");
        }
    }
}
