//! JWTs while some nodes run 0.7.0, which does not know them.

use quorate_client::Client;
use quorate_harness::Setup;

use super::upgrades::{VERSION_0_7_0, binary};
use crate::quorate;
use crate::security::jwt::Signed;
use crate::security::jwt::issuer::{Issuer, SECTION, claims, project};

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn a_follower_accepts_a_jwt_that_its_old_leader_refuses() {
    let mut cluster = Setup::new(quorate(), 3).prepare();
    for id in cluster.ids() {
        cluster.start_node_with(id, &binary(VERSION_0_7_0));
    }
    let mut signed = Signed::guard(cluster, Issuer::new()).await;
    let cluster = &mut signed.cluster;
    let [new, old] = cluster.others(cluster.leader().await)[..] else { unreachable!() };
    project(&cluster.dir.path().join("keys"), &signed.issuer.pem());
    cluster.stop(new);
    let config = std::fs::read_to_string(&cluster.config).unwrap();
    std::fs::write(&cluster.config, format!("{config}\n{SECTION}")).unwrap();
    cluster.start_node(new);
    cluster.settled().await;

    let token = signed.issuer.sign(&claims("app"));
    assert_eq!(signed.http(old, "PUT /v1/kv/a", &token).0, 401);
    assert_eq!(signed.http(new, "PUT /v1/kv/a", &token).0 / 100, 2);
    signed.grpc(new, &token).await.put("a", 1).await.unwrap();
    let builder = Client::builder().endpoint(signed.cluster.endpoint(new)).token(&token);
    let client = builder.relay(true).connect().await.unwrap();
    client.put("a", "2").await.unwrap();
    signed.cluster.settled().await;

    signed.run("root", "token revoke app").success();
    signed.grpc(new, &token).await.put("a", 1).await.unwrap_err();
    client.put("a", "3").await.unwrap_err();
}
