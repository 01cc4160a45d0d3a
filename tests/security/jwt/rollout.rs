//! JWTs while only some nodes have been restarted with the section `[jwt]`.

use quorate_client::Client;
use quorate_harness::Setup;

use super::Signed;
use super::issuer::{Issuer, SECTION, claims, project};
use crate::quorate;

#[tokio::test]
async fn a_follower_accepts_a_jwt_that_its_leader_refuses() {
    let cluster = Setup::new(quorate(), 3).start();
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
