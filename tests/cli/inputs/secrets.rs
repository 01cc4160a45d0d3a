//! A misplaced secret is never echoed, and no secret is sent or stored unprotected.

use quorate_client::{Client, Security};
use quorate_protocol::wire::client::Hello;

use super::{Shell, printed};

const TOKEN: &str = "qt_5f1c9a7e3b2d4c6e8a0f1b3d5c7e9a2b4d6f8091a3c5e7092b4d6f8a1c3e5d70";

fn assert_hidden(secret: &str, said: &str) {
    let lines = secret.lines().filter(|line| !line.starts_with('-'));
    for piece in lines.flat_map(|line| line.as_bytes().windows(12)) {
        assert!(!said.contains(std::str::from_utf8(piece).unwrap()), "{said}");
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_token_or_key_in_place_of_any_argument_is_not_repeated() {
    let shell = Shell::new();
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    shell.write("key", &key);
    let encoded = shell.ok("base64 <key | tr -d '\\n'");
    let escaped = key.replace('\n', "\\n");
    for (given, secret) in [(TOKEN, TOKEN), (&key, &key), (&escaped, &key), (&encoded, &encoded)] {
        shell.write("secret", given);
        for script in [
            r#"QUORATE_TOKEN_FILE="$S" quorate get a"#,
            r#"QUORATE_CERT_KEY="$S" quorate get --help"#,
            r#"QUORATE_NODE_ID="$S" quorate node --help"#,
            r#"QUORATE__TLS__PEER_KEY="$S" quorate config print"#,
            r#"quorate --ca="$S" --json get a"#,
            r#"quorate --cert-key "$S" get a"#,
            r#"quorate --endpoints="$S" get a"#,
            r#"quorate --config="$S" get a"#,
            r#"quorate --timeout-ms="$S" get a"#,
            r#"quorate token revoke -- "$S""#,
            r#"quorate "$S""#,
            "quorate txn secret",
            "quorate import secret",
            "quorate --config secret config check",
            "cat config.toml secret >both; quorate --config both config check",
        ] {
            let said = printed(&shell.run(&format!("S=$(cat secret); {script}")));
            assert!(said.contains("quorate") || said.contains("error"), "{script}: {said}");
            assert_hidden(secret, &said);
        }
    }
}

#[test]
fn a_report_on_the_configuration_does_not_quote_the_clusters_secret() {
    let shell = Shell::new();
    let secret = "Zk3vQ9x/Lm2Tn8Rb+Yc5Wd7Hs1Jp4Ga6Ue0Io9Ky2Xw=";
    for line in ["secret = \"S\"", "secret_file = \"S\"", "secret_file = S", "password: S", "S"] {
        shell.write("wrong", format!("[cluster]\n{}\n", line.replace('S', secret)));
        assert_hidden(secret, &shell.refused("quorate --config wrong config check", "wrong:2"));
    }
    let script = format!("QUORATE__CLUSTER__SECRET={secret} quorate config check");
    assert_hidden(secret, &shell.refused(&script, "QUORATE__CLUSTER__SECRET"));
}

#[test]
fn only_its_owner_can_read_a_new_token() {
    let shell = Shell::new();
    shell.refused("quorate auth init --out missing/root", "missing/root");
    assert_eq!(shell.ok("quorate token list"), "");
    shell.ok("umask 022; quorate auth init >root");
    let create = "umask 022; quorate --token-file root token create --role reader";
    shell.ok(&format!("{create} a --json >a; {create} b --out b"));
    shell.refused(&format!("{create} c --out root"), "exists");
    for file in ["root", "a", "b"] {
        assert!(shell.ok(&format!("ls -l {file}")).starts_with("-rw-------"));
        shell.ok(&format!("quorate --token-file {file} ls"));
    }
    shell.ok(r#"echo "QUORATE_TOKEN='$(cat b)'" >env; quorate --token-file env ls"#);
    shell.refused("QUORATE_TOKEN=$(cat b) quorate ls", "QUORATE_TOKEN is not read");
    assert!(shell.ok(&format!("{create} d --prefix 'a/*'")).contains("not a wildcard"));
}

#[tokio::test]
async fn an_https_endpoint_is_never_dialled_in_the_clear() {
    let shell = Shell::new();
    shell.ok("quorate certs init; quorate --set tls.mode=accept ls");
    for command in ["ls", "export", "backup save file"] {
        let flags = "--set tls.mode=accept --timeout-ms 300 --endpoints https://$NODE";
        shell.refused(&format!("quorate {flags} {command}"), "no node");
    }
    let endpoint = format!("wss://{}", shell.cluster.endpoint(1));
    let refused = Client::builder().endpoint(endpoint).security(Security::Clear).start();
    assert!(refused.unwrap_err().to_string().contains("Builder::ca"));
}

#[tokio::test]
async fn debug_output_has_no_token() {
    let shell = Shell::new();
    let builder = Client::builder().endpoint(shell.cluster.endpoint(1)).token(TOKEN);
    let client = builder.clone().connect().await.unwrap();
    let hello = Hello { token: Some(TOKEN.to_owned()), ..Hello::default() };
    let misplaced = builder.clone().ca(TOKEN);
    let errors = [misplaced.clone().start(), builder.clone().endpoint(TOKEN).start()];
    assert!(errors.iter().all(Result::is_err));
    assert_hidden(TOKEN, &format!("{builder:?} {client:?} {hello:?} {misplaced:?} {errors:?}"));
}

#[test]
fn a_group_may_read_the_clusters_secret_only_where_root_owns_it() {
    let shell = Shell::new();
    let check = "quorate --set cluster.secret_file=secret config check";
    shell.write("secret", "x".repeat(32));
    let output = shell.run(&format!("chmod 440 secret; {check}"));
    assert_eq!(output.status.success(), rustix::process::geteuid().is_root());
    shell.refused(&format!("chmod 444 secret; {check}"), "read by others");
}
