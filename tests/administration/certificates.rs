//! Renewals that would break the cluster, certificates of other CAs, and a change of the peer secret.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use quorate_harness::{Cluster, Setup, run, split, wait_until};
use quorate_net::tls::{certificate, certificates};

use super::self_checks::{await_no_problem, await_problem};
use crate::quorate;

const RSA_CA: &str = "mkdir certs; cd certs; openssl genrsa -traditional -out ca.key 2048
    openssl req -x509 -key ca.key -subj /O=example/CN=etcd-ca -days 900 -out ca.pem";

fn prepared(size: u64, more: &str) -> Cluster {
    Setup::new(quorate(), size).more(&format!("[tls]\nmode = 'require'\n{more}")).prepare()
}

fn sh(cluster: &Cluster, script: &str) {
    run(Command::new("sh").args(["-ec", script]).current_dir(cluster.dir.path())).success();
}

fn done(cluster: &Cluster, line: &str) -> String {
    let dir = cluster.dir.path().to_str().unwrap();
    cluster.quorate(&split(&line.replace("DIR", dir))).success()
}

fn start_all(cluster: &mut Cluster) {
    cluster.start_all();
    await_no_problem(cluster);
}

/// Restarts a node, and waits until it has connected to both others.
fn restart(cluster: &mut Cluster, id: u64) {
    cluster.kill(id);
    cluster.start_node(id);
    wait_until("three voters", || {
        cluster.quorate(&["status"]).out.contains("3 of 3 voters up, may lose 1")
    });
}

/// A script that makes a node's peer certificate with these extensions.
fn peer_certificate(id: u64, names: &str, usages: &str) -> String {
    format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 300 -subj /CN=n{id} \
         -CA certs/ca.pem -CAkey certs/ca.key -keyout certs/node-{id}/peer.key -out certs/node-{id}/peer.pem \
         -addext basicConstraints=CA:FALSE -addext subjectAltName={names} -addext extendedKeyUsage={usages}"
    )
}

#[test]
#[ignore = "needs openssl"]
fn a_renewal_that_a_start_or_a_peer_would_refuse_is_not_taken() {
    let mut cluster = prepared(3, "");
    done(&cluster, "certs init");
    done(&cluster, "certs node 1 2 3");
    start_all(&mut cluster);
    let member = &format!("URI:quorate://{}/node/2", cluster.name);
    let other_member = format!("names quorate://{}/node/3", cluster.name);
    let stranger =
        peer_certificate(2, member, "serverAuth,clientAuth").replace("certs/ca", "other");
    let other_ca =
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=other -keyout other.key -out other.pem";
    for (script, wanted) in [
        ("cp certs/node-3/peer.* certs/node-2".to_owned(), other_member.as_str()),
        (peer_certificate(2, "IP:127.0.0.1", "serverAuth,clientAuth"), "tls.peer_identity"),
        (peer_certificate(2, member, "serverAuth"), "is not meant for this use"),
        (format!("{other_ca}; {stranger}"), "is not signed by tls.ca"),
    ] {
        sh(&cluster, &script);
        await_problem(&cluster, wanted);
        assert_eq!(cluster.quorate(&["config", "check"]).code, Some(78));
        restart(&mut cluster, 1);
    }
    done(&cluster, "certs node 2 --renew");
    await_no_problem(&cluster);
    sh(&cluster, &peer_certificate(2, "DNS:other", "serverAuth").replace("/peer.", "/client."));
    await_problem(&cluster, "tls.client_cert does not name the host");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn certificates_of_a_ca_that_only_one_node_trusts_are_reported_while_the_old_links_last() {
    let mut cluster = prepared(3, "ca = 'certs/ca-{id}.pem'\n");
    done(&cluster, "certs init");
    done(&cluster, "certs node 1 2 3");
    sh(&cluster, "cd certs; cp ca-1.pem ca-2.pem; cp ca-1.pem ca-3.pem");
    start_all(&mut cluster);
    done(&cluster, "certs init --renew");
    done(&cluster, "certs node 1 --renew");
    await_problem(&cluster, "n1 is connected to n2, but could not connect again");
    sh(&cluster, "cd certs; cp ca-1.pem ca-2.pem; cp ca-1.pem ca-3.pem");
    await_no_problem(&cluster);
}

#[test]
#[ignore = "needs openssl"]
fn an_intermediate_of_an_rsa_ca_signs_and_its_expiry_counts() {
    let mut cluster = prepared(1, "");
    sh(&cluster, RSA_CA);
    done(&cluster, "certs node 1");
    start_all(&mut cluster);
    sh(
        &cluster,
        "openssl ecparam -genkey -name secp384r1 -out middle-key.pem
         openssl req -x509 -key middle-key.pem -subj /CN=middle -days 2 -CA certs/ca.pem -CAkey certs/ca.key -out middle.pem",
    );
    done(&cluster, "certs node 1 --renew --signer DIR/middle.pem");
    wait_until("a warning", || {
        cluster.quorate(&["doctor"]).text().contains("peer certificate has under 7 days")
    });
    done(&cluster, "put a 1");
    let wrong = cluster.dir.path().join("middle-key.pem");
    let refused =
        cluster.quorate(&["certs", "client", "ann", "--signer-key", wrong.to_str().unwrap()]);
    assert!(
        refused.code == Some(78) && refused.err.contains("is not the key of a CA"),
        "{}",
        refused.err
    );
}

#[test]
#[ignore = "needs openssl"]
fn requests_are_signed_elsewhere_and_a_renewal_keeps_the_key() {
    let mut cluster = prepared(1, "");
    sh(&cluster, &format!("{RSA_CA}; mv ca.key ../elsewhere.key"));
    assert!(cluster.quorate(&split("certs node 1")).err.contains("--request"));
    done(&cluster, "certs node 1 --request");
    sh(
        &cluster,
        "for name in certs/node-1/client certs/node-1/peer; do
            openssl x509 -req -in $name.csr -copy_extensions copy -CA certs/ca.pem -CAkey elsewhere.key -days 90 -out $name.pem
         done",
    );
    start_all(&mut cluster);
    done(&cluster, "certs node 1 --request --renew");
    done(&cluster, "config check");
}

#[test]
#[ignore = "needs openssl"]
fn certificates_that_name_only_hosts_work_by_a_setting_and_only_for_their_host() {
    let mut cluster = prepared(3, "peer_identity = 'host'\n");
    sh(&cluster, RSA_CA);
    done(&cluster, "certs node 1 2 3");
    for id in 1..=3 {
        sh(&cluster, &peer_certificate(id, "IP:127.0.0.1", "serverAuth,clientAuth"));
    }
    start_all(&mut cluster);
    cluster.kill(3);
    sh(&cluster, &peer_certificate(3, "IP:127.0.0.3", "serverAuth,clientAuth"));
    assert_eq!(cluster.quorate(&split("node --id 3")).code, Some(78));
    // Node 3 now advertises the address in its certificate, but the others know it by another
    // address.
    let mut impostor = cluster.command(&split("node --id 3"));
    impostor.env("QUORATE_NODE_PEER_ADVERTISE", "127.0.0.3:1").stderr(std::process::Stdio::null());
    let _impostor = quorate_harness::Running::start(&mut impostor);
    let refusal = "refused a connection from 127.0.0.1";
    let is_refusal =
        |line: &str| line.contains(refusal) && line.contains("names neither node 3 nor the host");
    wait_until(refusal, || cluster.last_lines(1, 50).lines().any(is_refusal));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_peer_secret_is_changed_while_any_node_may_restart() {
    let cluster = Setup::new(quorate(), 3).prepare();
    let dir = cluster.dir.path().to_owned();
    let write = |name: String, secret: &str| {
        let new = dir.join("new");
        fs::write(&new, secret.repeat(32)).unwrap();
        fs::set_permissions(&new, PermissionsExt::from_mode(0o600)).unwrap();
        fs::rename(new, dir.join(name)).unwrap();
    };
    let start = |cluster: &Cluster, id: u64| {
        let files =
            format!("--set cluster.secret_file=own{id} --set cluster.other_secret_file=other{id}");
        let mut command = cluster.command(&split(&format!("{files} node --id {id}")));
        quorate_harness::Running::start(
            command.stderr(fs::File::create(cluster.log_of(id)).unwrap()),
        )
    };
    let set = |id: u64, own, other| {
        write(format!("other{id}"), other);
        write(format!("own{id}"), own);
    };
    (1..=3).for_each(|id| set(id, "a", "b"));
    let mut nodes: Vec<_> = (1..=3).map(|id| start(&cluster, id)).collect();
    await_no_problem(&cluster);
    for id in 1..=3 {
        set(id, "b", "a");
        wait_until("a reload", || cluster.last_lines(id, 100).contains("the changed secret"));
        drop(nodes.remove(0));
        nodes.insert(0, start(&cluster, 1));
        await_no_problem(&cluster);
    }
    set(2, "c", "c");
    await_problem(&cluster, "could not prove that it knows the shared secret");
}

#[test]
fn a_secret_that_is_taken_out_of_the_file_stays_in_force() {
    let mut cluster = Setup::new(quorate(), 2).prepare();
    sh(&cluster, "umask 077; head -c 32 /dev/urandom | base64 > secret");
    cluster.edit_config("[cluster]\n", "[cluster]\nsecret_file = 'secret'\n");
    start_all(&mut cluster);
    cluster.edit_config("secret_file = 'secret'\n", "");
    await_problem(
        &cluster,
        "n1 would not come back after a restart: cluster.secret_file was removed",
    );
    cluster.kill(2);
    cluster.start_node(2);
    wait_until("a refusal", || {
        cluster.last_lines(2, 50).contains("could not prove that it knows the shared secret")
    });
}

/// A script that makes `NAME.pem` and `NAME.key` with OpenSSL's defaults: a CA that signs itself.
fn self_signed(name: &str, curve: &str) -> String {
    format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -days 300 -subj /CN=db \
         -addext subjectAltName=IP:127.0.0.1 -keyout {name}.key -out {name}.pem"
    )
}

#[test]
#[ignore = "needs openssl"]
fn one_self_signed_certificate_serves_clients_and_peers_and_is_renewed() {
    let files = "ca = 'own.pem'\nclient_cert = 'own.pem'\nclient_key = 'own.key'\n\
        peer_cert = 'own.pem'\npeer_key = 'own.key'\npeer_identity = 'host'\nclient_certificates = true\n";
    let mut cluster = prepared(2, files);
    sh(&cluster, &self_signed("own", "P-256"));
    done(&cluster, "config check");
    start_all(&mut cluster);
    done(&cluster, "put a 1");
    sh(
        &cluster,
        &format!("{}; mv new.key own.key; mv new.pem own.pem", self_signed("new", "P-256")),
    );
    // A command now trusts only the new certificate.
    await_no_problem(&cluster);
    assert!(done(&cluster, "export").contains("\"key\":\"a\""));
}

#[test]
#[ignore = "needs openssl"]
fn a_self_signed_certificate_beside_another_ca_raises_no_alarm_and_is_renewed() {
    let mut cluster = prepared(1, "");
    done(&cluster, "certs init");
    done(&cluster, "certs node 1");
    for round in 0..2 {
        sh(&cluster, &self_signed("certs/node-1/client", "P-256"));
        assert!(done(&cluster, "config check").contains("clients that trust only tls.ca"));
        if round == 0 {
            cluster.start_node(1);
        }
        let line =
            format!("--ca DIR/certs/node-1/client.pem doctor --endpoints {}", cluster.endpoint(1));
        let line = line.replace("DIR", cluster.dir.path().to_str().unwrap());
        wait_until("no problem", || cluster.quorate(&split(&line)).code == Some(0));
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_client_certificate_is_judged_without_its_key() {
    let cluster = prepared(1, "client_certificates = true\ncertificate_logins = true\n");
    for line in ["certs init", "certs node 1", "certs client ann"] {
        done(&cluster, line);
    }
    for (name, curve) in [("listed", "P-256"), ("stranger", "P-256"), ("wide", "P-521")] {
        sh(&cluster, &self_signed(name, curve));
    }
    sh(&cluster, "cat listed.pem wide.pem >> certs/ca.pem; rm *.key certs/client-ann.key");
    let loaded = quorate_config::Config::load(&cluster.config, &Default::default(), &[], None);
    let (config, _) = loaded.unwrap();
    let judge = |file: &str| {
        quorate_node::tls::judge_client(&config, &config.nodes[0], &cluster.dir.path().join(file))
    };
    assert_eq!(judge("certs/client-ann.pem"), Ok(Some("ann".to_owned())));
    assert_eq!(judge("listed.pem"), Ok(Some("db".to_owned())));
    assert!(judge("stranger.pem").unwrap_err().contains("stranger.pem is the certificate of a CA"));
    let names_cure = judge("wide.pem").err().map(|why| why.contains("--features aws-lc-rs"));
    assert_eq!(names_cure, (!cfg!(feature = "aws-lc-rs")).then_some(true));
}

#[test]
fn a_renewal_keeps_the_old_names_until_they_are_dropped() {
    let cluster = prepared(1, "");
    let hosts = || {
        let pem = fs::read(cluster.dir.path().join("certs/node-1/client.pem")).unwrap();
        certificate::hosts(&certificates(&pem)[0]).join(" ")
    };
    done(&cluster, "certs init");
    done(&cluster, "certs node 1 --host lb.example,*.db.example,fd00::7");
    let first = hosts();
    assert!(first.ends_with("localhost lb.example *.db.example fd00::7"), "{first}");
    assert!(done(&cluster, "certs node 1 --renew").contains("lb.example, *.db.example, fd00::7"));
    assert_eq!(hosts(), first);
    let needed = cluster.quorate(&split("certs node 1 --renew --drop-host 127.0.0.1"));
    assert!(needed.code != Some(0) && needed.err.contains("still name it"), "{}", needed.err);
    done(&cluster, "certs node 1 --renew --host new.example --drop-host LB.example,fd00:0::7");
    assert!(hosts().ends_with("localhost new.example *.db.example"), "{}", hosts());
}

#[test]
fn the_archiver_follows_a_change_of_the_ca() {
    let mut cluster = prepared(1, "");
    done(&cluster, "certs init");
    done(&cluster, "certs node 1");
    start_all(&mut cluster);
    let archive = cluster.dir.path().join("archive").to_str().unwrap().to_owned();
    let mut follow = cluster.command(&["backup", "follow", &archive, "--within", "1s"]);
    let _archiver = quorate_harness::Running::start(follow.stderr(std::process::Stdio::null()));
    let archive_key = |cluster: &Cluster, key: &str| {
        done(cluster, &format!("put {key} 1"));
        wait_until(key, || cluster.quorate(&["export", "--from", &archive]).out.contains(key));
    };
    archive_key(&cluster, "before");
    done(&cluster, "certs init --renew");
    done(&cluster, "certs node 1 --renew");
    cluster.kill(1);
    cluster.start_node(1);
    archive_key(&cluster, "later");
}

/// Signs the certificate of the CA again, with the same name and key.
fn change_ca(cluster: &Cluster, change: fn(&mut rcgen::CertificateParams)) -> String {
    let key = fs::read_to_string(cluster.dir.path().join("certs/ca.key")).unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    change(&mut params);
    params.self_signed(&rcgen::KeyPair::from_pem(&key).unwrap()).unwrap().pem()
}

#[test]
fn the_verdict_names_a_trusted_certificate_that_cannot_sign_or_has_expired() {
    let mut cluster = prepared(1, "");
    done(&cluster, "certs init");
    let file = cluster.dir.path().join("certs/ca.pem");
    let good = change_ca(&cluster, |_| {});
    let expired = change_ca(&cluster, |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let no_ca = change_ca(&cluster, |it| it.is_ca = rcgen::IsCa::ExplicitNoCa);
    fs::write(&file, &good).unwrap();
    done(&cluster, "certs node 1");
    let causes = ["expired on 2020-01-01", "which cannot sign"];
    fs::write(&file, format!("{expired}{no_ca}{good}")).unwrap();
    let checked = done(&cluster, "config check");
    assert!(causes.iter().all(|it| checked.contains(it)), "{checked}");
    for (ca, cause) in [&expired, &no_ca].into_iter().zip(causes) {
        fs::write(&file, ca).unwrap();
        let (code, text) = cluster.quorate(&["config", "check"]).code_and_text();
        assert!(code == Some(78) && text.contains(cause), "{text}");
    }

    // The node starts, so that it can take a better file. Only the command has one for now.
    fs::write(cluster.dir.path().join("good.pem"), &good).unwrap();
    fs::write(&file, &expired).unwrap();
    cluster.start_node(1);
    let ca = cluster.dir.path().join("good.pem");
    wait_until("the alarm", || {
        let (_, text) = cluster.quorate(&["--ca", ca.to_str().unwrap(), "doctor"]).code_and_text();
        text.contains("which expired on 2020-01-01")
    });
    assert!(cluster.last_lines(1, 200).contains("which expired on 2020-01-01"));
    fs::write(&file, format!("{no_ca}{good}")).unwrap();
    await_no_problem(&cluster);
}

#[test]
fn a_node_starts_although_it_cannot_read_the_token_of_its_shell() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let mut node = cluster.command(&["node", "--id", "1"]);
    node.env("QUORATE_TOKEN_FILE", cluster.dir.path().join("missing.token"));
    let _node = quorate_harness::Running::start(node.stderr(std::process::Stdio::null()));
    wait_until("a write", || cluster.quorate(&["put", "a", "1"]).code == Some(0));
}

#[test]
#[ignore = "needs openssl"]
fn a_root_of_version_1_is_a_ca() {
    let cluster = prepared(1, "");
    // OpenSSL 3.2 and later write version 1 only on request.
    sh(
        &cluster,
        "mkdir certs; cd certs; openssl genrsa -out ca.key 2048; : >empty
         v1=$(openssl req -help 2>&1 | grep -o -- -x509v1 || echo -x509)
         openssl req -new $v1 -config empty -key ca.key -subj /CN=old -days 900 -out ca.pem
         openssl x509 -in ca.pem -noout -text | grep 'Version: 1'",
    );
    done(&cluster, "certs node 1");
    assert!(done(&cluster, "config check").contains("valid until"));
}
