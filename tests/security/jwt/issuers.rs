//! The JWTs of real issuers, several issuers at once, and who may be an admin.

use super::*;

/// Beside `[jwt]`: a cluster with the same `iss` and other keys, and a tenant with the same keys.
const FURTHER: &str = "\
    [jwt.twin]\nkeys = 'twin'\nissuer = 'https://issuer.example'\naudience = 'quorate'\n\
    names = ['pod:*=twin:*']\n\
    [jwt.tenant]\nkeys = 'keys'\nissuer = 'tenant'\naudience = 'quorate'\nclaim = 'email'\n\
    names = ['ann@example.com=app']\n";

impl Signed {
    /// One node with these sections. The file `keys` holds the issuer's key.
    async fn with_sections(sections: &str, issuer: Issuer, files: &[(&str, String)]) -> Self {
        let mut cluster = Setup::new(quorate(), 1).more(sections).prepare();
        project(&cluster.dir.path().join("keys"), &issuer.pem());
        for (name, content) in files {
            project(&cluster.dir.path().join(name), content);
        }
        cluster.start_all();
        Self::guard(cluster, issuer).await
    }

    fn logs(&self, text: &str) {
        wait_until(text, || self.cluster.log(1).contains(text));
    }
}

#[tokio::test]
async fn each_issuer_has_its_own_keys_and_rules_and_reloads_its_own_file() {
    let twin = Issuer::new();
    let sections = format!("{SECTION}{FURTHER}");
    let signed = Signed::with_sections(&sections, Issuer::new(), &[("twin", twin.pem())]).await;
    signed.run("root", "token create twin:app --role writer").success();
    assert!(signed.run("root", "config check").success().contains("jwt.twin.keys: "));
    let [own, of_twin] = [&signed.issuer, &twin].map(|issuer| issuer.sign(&claims("app")));
    assert!(signed.accepts(&own));
    assert_eq!(signed.verdict(&of_twin), "\"twin:app\"");
    signed.logs("login with a JWT of \"pod:app\", by [jwt.twin]");
    signed.refuses(&twin.sign(&claims("boss")), "not known here");
    signed.refuses(&Issuer::new().sign(&claims("app")), "fits no key in jwt.*.keys");

    let ann = with(with(claims("none"), "iss", "tenant"), "email", "ann@example.com");
    assert!(signed.accepts(&signed.issuer.sign(&ann)));
    signed.refuses(&twin.sign(&ann), "issuer is not jwt.twin.issuer");
    signed.refuses(&signed.issuer.sign(&with(ann, "email_verified", "false")), "not verified");
    signed.refuses(&signed.issuer.sign(&with(claims("app"), "iss", "tenant")), "jwt.tenant.claim");

    // The first issuer's broken file does not hold up the change of a later one.
    let mut stream = signed.grpc(1, &of_twin).await.watch("a").await.unwrap();
    project(&signed.file("keys"), "broken");
    signed.logs("jwt: the old keys stay in use");
    let next = Issuer::new();
    project(&signed.file("twin"), &next.pem());
    stream.next::<WatchResponse>().await.unwrap_err();
    signed.refuses(&of_twin, "key is not in jwt.twin.keys");
    assert_eq!(signed.verdict(&next.sign(&claims("app"))), "\"twin:app\"");
    assert!(signed.accepts(&own));

    project(&signed.file("keys"), &twin.pem());
    wait_until("the key's new issuer", || signed.accepts(&of_twin));
}

#[tokio::test]
async fn only_a_rule_that_spells_out_its_name_makes_an_admin() {
    let signed = Signed::start(1).await;
    signed.run("root", "token create lead --role admin --prefix team/").success();
    let sign = |name| signed.issuer.sign(&claims(name));
    assert_eq!(signed.verdict(&sign("boss")), "\"root\"");
    for name in ["root", "lead"] {
        signed.refuses(&sign(name), "names an admin");
    }

    let root = Gateway::at(signed.cluster.endpoint(1)).with("Authorization", &signed.root);
    for (path, request) in crate::etcd::users::setup_calls() {
        root.ok(path, &request);
    }
    signed.refuses(&sign("root"), "names an admin");
    let ann = signed.grpc(1, &sign("ann")).await;
    ann.put("app/a", 1).await.unwrap();
    root.ok("/auth/user/grant", &json!({"user": "ann", "role": "root"}));
    ann.put("app/a", 1).await.unwrap_err();
}

#[tokio::test]
async fn only_the_jwt_keys_of_a_spiffe_bundle_are_trusted() {
    let [issuer, x509] = [Issuer::new(), Issuer::new()];
    let keys = [with(x509.jwk(), "use", "x509-svid"), with(issuer.jwk(), "use", "jwt-svid")];
    let bundle = json!({"spiffe_sequence": 1, "keys": keys}).to_string();
    let section = "[jwt]\nkeys = 'bundle'\naudience = 'q'\nnames = ['spiffe://corp.example/*=*']\n";
    let signed = Signed::with_sections(section, issuer, &[("bundle", bundle)]).await;
    let svid = json!({"sub": "spiffe://corp.example/app", "aud": ["q"], "exp": now() + 3_600});
    assert!(signed.accepts(&signed.issuer.sign(&svid)));
    signed.refuses(&x509.sign(&svid), "signature");
    signed.refuses(&signed.issuer.sign(&with(svid, "sub", "spiffe://other/app")), "no rule");
}

#[tokio::test]
async fn the_refusal_of_a_well_signed_jwt_names_its_subject_in_the_error_and_the_log() {
    let subject = |branch| format!("repo:example@123456/site@456789:ref:refs/heads/{branch}");
    let section = SECTION.replace("pod:special", &subject("main"));
    let signed = Signed::with_sections(&section, Issuer::new(), &[]).await;
    let on = |branch| with(claims(""), "sub", subject(branch));
    assert!(signed.accepts(&signed.issuer.sign(&on("main"))));
    for (branch, claims) in [
        ("unlisted", on("unlisted")),
        ("audience", with(on("audience"), "aud", "other")),
        ("issuer", with(on("issuer"), "iss", "other")),
        ("endless", with(on("endless"), "exp", Value::Null)),
    ] {
        assert!(!signed.verdict(&Issuer::new().sign(&claims)).contains("repo:"));
        signed.refuses(&signed.issuer.sign(&claims), &subject(branch));
        signed.logs(&subject(branch));
    }
    let login = json!({"name": "app", "password": signed.issuer.sign(&on("password"))});
    assert_eq!(Gateway::at(signed.cluster.endpoint(1)).post("/auth/authenticate", &login).0, 400);
    signed.logs(&subject("password"));
}
