//! Addresses and credentials.

use std::io;

use jiff::Timestamp;

use super::super::credentials::{Cache, CredentialSource};
use super::super::{Storage, endpoint};
use super::{EMPTY_LIST, Mock, error, home};

const WEB: &str = "AWS_ROLE_ARN=arn:role AWS_WEB_IDENTITY_TOKEN_FILE=$HOME/token";
const SERVICES: &str = "endpoint_url = http://all.test\nservices = mine\n[services mine]\n\
                        s3 =\n  endpoint_url = http://s3.test\nsqs =\n  endpoint_url = http://sqs.test";

fn address(variables: &str, profile: &str) -> io::Result<String> {
    let (_home, environment) = home(variables, &format!("[default]\n{profile}"));
    Ok(endpoint::bucket(&environment.settings()?, "b")?.to_string())
}

fn at(minute: i64) -> Timestamp {
    Timestamp::from_second(minute * 60).unwrap()
}

fn grant(key: &str, expires: Timestamp) -> String {
    format!(
        "<R><Credentials><AccessKeyId>{key}</AccessKeyId><SecretAccessKey>hidden</SecretAccessKey>\
         <SessionToken>session</SessionToken><Expiration>{expires}</Expiration></Credentials></R>"
    )
}

#[test]
fn a_profile_is_read_as_people_save_it() {
    let text = "\u{feff}[default] # mine\r\nAWS_Access_Key_Id = a=b ; old\r\nregion=\r\n\
                [profile other]\nregion=\"eu\"\n[sso-session default]\nregion = us\n";
    let (_home, environment) = home("", text);
    let settings = environment.settings().unwrap();
    assert_eq!(settings.get(&[], &["aws_access_key_id"]), Some("a=b"));
    assert_eq!(settings.get(&[], &["region"]), None);
    assert_eq!(settings.sections["other"].word("region"), Some("eu"));
}

#[test]
fn the_settings_choose_the_address() {
    let usual = "https://b.s3.us-east-1.amazonaws.com/";
    let by_host = "s3 =\n  addressing_style = virtual";
    for (variables, profile, url) in [
        ("AWS_STS_REGIONAL_ENDPOINTS=regional", "", usual),
        ("", "sqs =\n  endpoint_url = http://sqs.test", usual),
        ("", "region = cn-north-1", "https://b.s3.cn-north-1.amazonaws.com.cn/"),
        ("", "use_fips_endpoint = True", "https://b.s3-fips.us-east-1.amazonaws.com/"),
        ("", SERVICES, "http://s3.test/b/"),
        ("", "s3 =\n\tendpoint_url: http://s3.test", "http://s3.test/b/"),
        ("AWS_ENDPOINT_URL=http://own.test", SERVICES, "http://own.test/b/"),
        ("AWS_ENDPOINT_URL=http://own.test:9", by_host, "http://b.own.test:9/"),
        ("AWS_ENDPOINT_URL=http://[::1]:9", by_host, "http://[::1]:9/b/"),
    ] {
        assert_eq!(address(variables, profile).unwrap(), url, "{variables} {profile}");
    }
}

#[test]
fn a_setting_that_is_not_understood_gives_no_address() {
    for (variables, profile, why) in [
        ("AWS_PROFILE=typo", "", "profile typo"),
        ("AWS_CONFIG_FILE=$HOME/typo", "", "cannot read"),
        ("AWS_S3_ENDPOINT=http://s3.test", "", "AWS_S3_ENDPOINT"),
        ("AWS_ENDPOINT_URL=s3.test:9000", "", "not an address"),
        ("AWS_ENDPOINT_URL=http://s3.test:90000", "", "not an address"),
        ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", SERVICES, "remove either"),
        ("", "endpoint-url = http://s3.test", "endpoint-url"),
        ("", "endpoint_url s3.test", "line 2"),
        ("", "services = typo", "[services typo]"),
        ("", "services = a\n[services a]\ns3 =\nendpoint_url = http://s3.test", "indent"),
        ("", "s3 =\n  addressing_style = dns", "addressing_style"),
    ] {
        let said = address(variables, profile).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    }
}

#[test]
fn a_token_for_another_server_is_not_sent_to_amazon() {
    let sts = |variables| endpoint::sts(&home(variables, "").1.settings().unwrap());
    assert_eq!(sts("AWS_REGION=eu-west-1").unwrap(), "https://sts.eu-west-1.amazonaws.com/");
    assert!(sts("AWS_ENDPOINT_URL_S3=http://s3.test").is_err());
}

#[test]
fn a_role_without_a_usable_source_is_refused() {
    for (rest, why) in [
        ("credential_source = Ec2InstanceMetadata", "not supported"),
        ("source_profile = b\n[profile b]\nrole_arn = b\nsource_profile = default", "loop"),
    ] {
        let (_home, environment) = home("", &format!("[default]\nrole_arn = a\n{rest}"));
        let said =
            CredentialSource::of(&environment.settings().unwrap()).err().unwrap().to_string();
        assert!(said.contains(why), "{said}");
    }
}

#[test]
fn missing_credentials_are_refused_with_the_setting_at_fault() {
    for (variables, file, why) in [
        ("AWS_PROFILE=prd", "[prod]", "the profile prd is missing"),
        ("", "[prod]", "the profile default is missing"),
        ("", "aws_access_key_id = hidden", "a section such as [default]"),
        ("", "[default", "no closing bracket"),
        ("", "[\0d\0", "not UTF-8"),
        ("", "[default]\naws_access_key_id hidden", "has no ="),
        ("", "[default]\naws_access_key_id = hidden", "has no aws_secret_access_key"),
        ("", "[default]\naws_secret_access_key = hidden", "has no aws_access_key_id."),
        ("", "[default]\nsso_session = a", "uses SSO"),
        ("", "[default]\nrole_arn = a\nsource_profile = b", "the profile b is missing"),
        ("AWS_ACCESS_KEY_ID=hidden", "", "AWS_SECRET_ACCESS_KEY is not"),
        ("AWS_SECRET_ACCESS_KEY=hidden", "", "AWS_ACCESS_KEY_ID is not"),
        ("AWS_ROLE_ARN=a", "", "AWS_WEB_IDENTITY_TOKEN_FILE is not"),
        ("AWS_SHARED_CREDENTIALS_FILE=~/keys", "", "~/keys, which does not exist"),
    ] {
        let (_home, environment) = home(variables, file);
        let said =
            CredentialSource::of(&environment.settings().unwrap()).err().unwrap().to_string();
        assert!(said.contains(why) && !said.contains("hidden"), "{why}: {said}");
    }
}

#[test]
fn a_web_identity_is_renewed_early_and_outlives_a_failure_of_sts() {
    let sts =
        Mock::start(|request| match request.body.split_once("WebIdentityToken=").unwrap().1 {
            "one" => (200, grant("first", at(60))),
            "two" => (200, grant("second", at(120))),
            other => (503, error(other)),
        });
    let (dir, environment) = home(&format!("{WEB} AWS_ENDPOINT_URL={}", sts.url), "");
    let cache = Cache::new();
    let key = |minute, token| {
        std::fs::write(dir.path().join("token"), token).unwrap();
        cache.get(&environment.settings().unwrap(), at(minute)).map(|it| it.key)
    };
    assert_eq!(key(0, "one\n").unwrap(), "first");
    assert_eq!(key(29, "two").unwrap(), "first");
    assert_eq!(key(30, "bad").unwrap(), "first");
    assert_eq!(key(45, "two").unwrap(), "second");
    assert_eq!(key(120, "bad").unwrap_err().to_string(), "STS answers 503 ***: ");
}

#[test]
fn a_process_runs_again_only_when_its_credentials_have_expired() {
    let mock = Mock::start(|request| match &request.head {
        head if head.contains("=first") && head.contains("=late") => (400, error("ExpiredToken")),
        _ => (200, EMPTY_LIST.to_owned()),
    });
    let (dir, bucket) = mock.bucket("", "[default]\ncredential_process = cat \"$HOME/my keys\"");
    for key in ["first", "second"] {
        let json = format!(r#"{{"Version":1,"AccessKeyId":"{key}","SecretAccessKey":"hidden"}}"#);
        std::fs::write(dir.path().join("my keys"), json).unwrap();
        bucket.list("early").unwrap();
    }
    assert!(mock.seen("=second").is_empty());
    bucket.list("late").unwrap();
}
