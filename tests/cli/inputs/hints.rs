//! Common mistakes of new users, and habits from other stores.

use super::Shell;

#[test]
fn config_init_writes_nothing_for_a_wrong_list_of_machines() {
    let shell = Shell::new();
    for (arguments, cause) in [
        ("db1,DB1.,db3", "appears twice"),
        ("db1,,db3", "is empty"),
        ("db1:7101", "has a port"),
        ("https://db1", "has a scheme"),
        ("'db1 db2'", "has a space"),
        ("localhost,db2,db3", "another machine"),
        ("3", "is a number"),
        ("db1 --name 'My Cluster'", "cluster.name"),
    ] {
        shell.refused(&format!("quorate --config new.toml config init --nodes {arguments}"), cause);
        shell.ok("test ! -e new.toml");
    }
}

#[test]
fn a_wrong_command_gets_the_hint_for_that_command() {
    let shell = Shell::new();
    shell.refused("quorate lock x ./job", "lock NAME -- COMMAND");
    shell.refused("quorate cas key old new", "cas KEY --expect OLD NEW");
    shell.refused("quorate put cas two words", "put quotes");
    shell.refused("quorate leader transfer 2", "leader transfer --to ID");
    shell.refused("quorate leader transfer --to 9", "there is no node 9");
}

#[test]
fn a_url_works_as_an_endpoint_and_leads_a_browser_to_the_ui() {
    let shell = Shell::new();
    shell.ok("quorate --endpoints http://$NODE/ put a 1");
    shell.ok("quorate certs init");
    shell.refused("quorate --ca certs/ca.pem --endpoints http://$NODE get a", "write https://");
    let request = quorate::cli::shared::connect::http_get(shell.cluster.endpoint(1), "/");
    let mut page = request.header("accept", "text/html,*/*").call().unwrap();
    assert!(page.body_mut().read_to_string().unwrap().contains("main.js"));
}

#[test]
fn a_new_cluster_replaces_no_file_and_no_machine_gets_the_admins_secrets() {
    let shell = Shell::new();
    shell.ok("rm config.toml && echo mine > admin.token");
    shell.refused("quorate config init --nodes db1,db2,db3", "admin.token already exists");
    shell.ok("test \"$(ls -A)\" = admin.token && rm admin.token");
    shell.ok("quorate config init --nodes db1,db2,db3 && quorate config add DB4");
    shell.refused("quorate config add db2", "appears twice");
    shell.refused("quorate config sync db9", "has no machine db9");
    shell.ok("quorate --config db4/config.toml config check | grep -q 'n4: its certificates'");
    shell.ok("cmp config.toml db1/config.toml && test ! -e db4/certs/node-1");
    shell.ok(
        "! grep -rqF -e \"$(cat admin.token)\" -e \"$(sed -n 2p certs/ca.key)\" db1 db2 db3 db4",
    );
    shell.ok("test -z \"$(find . -type f -perm /077 \\( -name '*.key' -o -name '*.token' -o -name '*.secret' \\))\"");
}

#[test]
fn an_empty_owner_revokes_no_lease() {
    let shell = Shell::new();
    shell.ok("quorate put login ann --ttl 1h");
    shell.refused("quorate lease revoke --owner \"$UNSET\" --yes", "--without-owner");
    shell.ok("quorate get login");
    assert!(shell.ok("quorate lease revoke --without-owner --yes").contains("with 1 keys"));
}

#[test]
fn a_new_machine_never_gets_the_id_of_a_removed_one() {
    let shell = Shell::new();
    shell.ok("rm config.toml && quorate config init --nodes db1,db2,db3 && cp config.toml three");
    shell.ok("quorate config add db4 && mv three config.toml");
    assert!(shell.ok("quorate config add db5").contains("db5 is node 5"));
}

#[test]
fn a_new_ca_keeps_the_keys_of_the_earlier_ones() {
    let shell = Shell::new();
    shell.ok("quorate certs init && cp certs/ca.key first");
    shell.ok("quorate certs init --renew && cp certs/ca.key second && quorate certs init --renew");
    shell.ok("cmp first certs/ca.earlier-1.key && cmp second certs/ca.earlier-2.key");
    shell.ok("quorate certs node 1 --signer-key certs/ca.earlier-1.key");
}
