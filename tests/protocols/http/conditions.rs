//! Every parameter and condition of a request is either honoured, or the request is refused without
//! effect.

use super::raw_client::Answer;
use super::*;

/// A node whose keys are accessed over HTTP.
struct Store {
    _cluster: Cluster,
    address: String,
}

impl Store {
    async fn start() -> Self {
        let cluster = Cluster::start(quorate(), 1, "");
        cluster.leader().await;
        let address = cluster.addresses[&1].clone();
        Self { _cluster: cluster, address }
    }

    fn ask(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        raw_client::ask(&self.address, method, &format!("/v1/{path}"), headers, body)
    }

    fn does(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> u16 {
        self.ask(method, path, headers, body).status
    }

    /// A key's value and ETag.
    fn get(&self, key: &str) -> (String, String) {
        let answer = self.ask("GET", &format!("kv/{key}"), &[], "");
        let tag = answer.header("ETag");
        (if answer.status == 200 { answer.body } else { answer.status.to_string() }, tag)
    }

    fn revision(&self) -> u64 {
        self.ask("GET", "status", &[], "").json()["revision"].as_u64().unwrap()
    }
}

#[tokio::test]
async fn a_number_that_is_too_large_is_refused_as_too_large() {
    let store = Store::start().await;
    for (query, why) in [
        ("ttl_ms=999", "must be from 1000 to 31536000000000"),
        ("ttl_ms=999999999999999", "must be from 1000 to 31536000000000"),
        ("ttl_ms=99999999999999999999", "too large"),
        ("if_mod_revision=99999999999999999999", "too large"),
        ("ttl_ms=-1", "unsigned integer"),
    ] {
        let answer = store.ask("PUT", &format!("kv/a?{query}"), &[], "x");
        assert!(answer.status == 400 && answer.body.contains(why), "{query}: {answer:?}");
    }
}

#[tokio::test]
async fn a_write_with_unknown_parameters_is_not_executed() {
    let store = Store::start().await;
    assert_eq!(store.does("PUT", "kv/lock", &[], "mine"), 200);
    let before = store.revision();
    for (method, path, named) in [
        ("PUT", "kv/lock?if_mod_rev=9", "did you mean `if_mod_revision`?"),
        ("PUT", "kv/lock?cas=0", "`if_mod_revision`"),
        ("PUT", "kv/lock?op=append", "`op`"),
        ("PUT", "kv/lock?if_mod_revision=2&if_mod_revision=9", "twice"),
        ("PUT", "kv/lock?if%5Fmod_revision=9&if_mod_revision=2", "twice"),
        ("PUT", "kv/lock?if_mod_revision", "unsigned integer"),
        ("PUT", "kv/lock?if_mod_revision=%FF", "unsigned integer"),
        ("PUT", "kv/lock?b", "`b`"),
        ("POST", "kv/lock?op=append&if_mod=9", "if_mod_revision"),
        ("POST", "kv/lock?op=append&op=append", "twice"),
        ("DELETE", "kv/lock?recurse", "`recurse`"),
        ("DELETE", "kv/lock?consistency=stale", "`consistency`"),
        ("DELETE", "kv/lock?if_mod_revison=9", "did you mean `if_mod_revision`?"),
        ("POST", "session?ttl=60s", "`ttl`"),
        ("GET", "kv?perfix=dir/", "did you mean `prefix`?"),
        ("GET", "kv?prefix=a&prefix=b", "twice"),
        ("GET", "kv/lock?if_mod_revision=2", "`if_mod_revision`"),
        ("GET", "status?pretty", "`pretty`"),
        ("GET", "backup?since=3", "`since`"),
        ("GET", "session?token=x", "`token`"),
    ] {
        let body =
            if matches!(method, "PUT" | "POST") && path.starts_with("kv") { "x" } else { "" };
        let answer = store.ask(method, path, &[], body);
        let status = answer.status;
        let answer = answer.json();
        assert_eq!((status, &answer["code"]), (400, &"bad_request".into()), "{method} {path}");
        assert!(answer["message"].as_str().unwrap().contains(named), "{path}: {answer}");
    }
    // The same parameters are refused in a request body, where they would otherwise be ignored.
    for (method, path) in
        [("DELETE", "kv/lock"), ("GET", "kv"), ("GET", "kv/lock"), ("POST", "session")]
    {
        assert_eq!(store.does(method, path, &[], "if_mod_revision=9"), 400, "{method} {path}");
    }
    assert_eq!((store.get("lock").0.as_str(), store.revision()), ("mine", before));
    assert_eq!(store.does("POST", "session", &[], "{}"), 200);
    // A lease that was never granted must not give a key that lasts for ever.
    assert_eq!(store.does("PUT", "kv/lock?lease=0", &[], "mine"), 400);
    assert_eq!(
        store.does("GET", "kv/lock?revision=0&consistency=stale&min_revision=1", &[], ""),
        200
    );
    assert_eq!(store.does("GET", "kv?consistency=stale&min_revision=1", &[], ""), 200);
    assert_eq!(store.does("GET", "kv?consistency=stale&min_revision=99999", &[], ""), 400);
    // A client that reads page by page always makes progress.
    assert_eq!(store.ask("GET", "kv?limit=0", &[], "").json()["entries"][0]["key"], "lock");
}

#[tokio::test]
async fn every_write_can_have_a_condition_on_its_revision() {
    let store = Store::start().await;
    for value in ["one", "two"] {
        assert_eq!(store.does("PUT", "kv/lock", &[], value), 200);
    }
    for (method, path) in [
        ("DELETE", "kv/lock?if_mod_revision=2"),
        ("POST", "kv/lock?op=append&if_mod_revision=2"),
        ("PUT", "kv/lock?if_mod_revision=2"),
        ("POST", "kv/lock?op=append&if_mod_revision=0"),
    ] {
        let body = if method == "DELETE" { "" } else { "x" };
        let answer = store.ask(method, path, &[], body);
        let status = answer.status;
        let answer = answer.json();
        assert_eq!((status, &answer["code"]), (412, &"condition_false".into()), "{method} {path}");
        let numbers = (&answer["mod_revision"], &answer["revision"]);
        assert_eq!(numbers, (&3.into(), &3.into()), "{method} {path}: {answer}");
    }
    let answer = store.ask("POST", "kv/lock?op=append&if_mod_revision=3", &[], "!");
    let status = answer.status;
    let answer = answer.json();
    assert_eq!((status, &answer["length"], &answer["revision"]), (200, &4.into(), &4.into()));
    assert_eq!(store.get("lock").0, "two!");
    let answer = store.ask("DELETE", "kv/lock?if_mod_revision=4", &[], "");
    let status = answer.status;
    let answer = answer.json();
    assert_eq!((status, &answer["deleted"], &answer["revision"]), (200, &1.into(), &5.into()));
    assert_eq!(store.get("lock").0, "404");
    // Revision 0 means that the key does not exist.
    assert_eq!(store.ask("DELETE", "kv/lock?if_mod_revision=0", &[], "").json()["deleted"], 0);
    assert_eq!(store.does("DELETE", "kv/lock?if_mod_revision=4", &[], ""), 412);
    assert_eq!(store.does("POST", "kv/lock?op=append&if_mod_revision=0", &[], "new"), 200);
    assert_eq!(store.get("lock").0, "new");
}

#[tokio::test]
async fn tags_are_conditions_of_reads_and_writes() {
    let store = Store::start().await;
    let first = store.ask("PUT", "kv/a", &[], "one").header("ETag");
    assert_eq!(store.get("a"), ("one".to_owned(), first.clone()));
    let is = [("If-Match", &first[..])];
    let is_not = [("If-None-Match", &first[..])];
    assert_eq!(store.does("GET", "kv/a", &is, ""), 200);
    let unchanged = store.ask("GET", "kv/a", &is_not, "");
    assert_eq!((unchanged.status, unchanged.header("ETag")), (304, first.clone()));
    assert_eq!(unchanged.body, "");
    assert_eq!(store.does("PUT", "kv/a", &is_not, "x"), 412);
    assert_eq!(store.does("PUT", "kv/a", &is, "two"), 200);
    // The key's ETag has changed.
    assert_eq!(
        (store.does("GET", "kv/a", &is, ""), store.does("GET", "kv/a", &is_not, "")),
        (412, 200)
    );
    for method in ["PUT", "DELETE"] {
        assert_eq!(store.does(method, "kv/a", &is, if method == "PUT" { "x" } else { "" }), 412);
    }
    assert_eq!(store.does("POST", "kv/a?op=append", &is, "x"), 412);
    let second = store.get("a").1;
    let weak = format!("W/{second}");
    assert_eq!(store.does("DELETE", "kv/a", &[("If-Match", &weak)], ""), 412, "weak is not enough");
    assert_eq!(store.does("GET", "kv/a", &[("If-None-Match", &weak)], ""), 304);
    let either = format!("{first}, {second}");
    assert_eq!(store.does("POST", "kv/a?op=append", &[("If-Match", &either)], "!"), 200);
    assert_eq!(store.does("POST", "kv/a?op=append", &[("If-None-Match", &either)], "!"), 200);
    assert_eq!(store.get("a").0, "two!!");
    let now = store.get("a").1;
    let page = store.ask("GET", "kv?prefix=a", &[], "").header("ETag");
    assert_eq!(store.does("GET", "kv?prefix=a", &[("If-None-Match", &page)], ""), 304);
    assert_eq!(store.does("DELETE", "kv/a", &[("If-Match", &now)], ""), 200);
    assert_eq!(store.does("GET", "kv?prefix=a", &[("If-None-Match", &page)], ""), 200);
}

/// What a condition names.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Named {
    Nothing,
    Current,
    Earlier,
    /// `*` in a header, and the revision 0 of a missing key in the parameter.
    Special,
}

impl Store {
    /// Whether the write is executed under `if_mod_revision`, `If-Match` and `If-None-Match`.
    fn executes(&self, (method, op): (&str, &str), exists: bool, named: [Named; 3]) -> bool {
        let [earlier, current] = ["1", "2"].map(|value| self.ask("PUT", "kv/k", &[], value));
        if !exists {
            assert_eq!(self.does("DELETE", "kv/k", &[], ""), 200);
        }
        let text = |named, special: &str, of: &dyn Fn(&Answer) -> String| match named {
            Named::Nothing => None,
            Named::Current => Some(of(&current)),
            Named::Earlier => Some(of(&earlier)),
            Named::Special => Some(special.to_owned()),
        };
        let number = text(named[0], "0", &|it| it.json()["revision"].to_string());
        let number = number.map(|it| format!("if_mod_revision={it}"));
        let query: Vec<_> = [op].into_iter().chain(number.as_deref()).collect();
        let tags = [named[1], named[2]].map(|it| text(it, "*", &|it| it.header("ETag")));
        let headers = ["If-Match", "If-None-Match"].into_iter().zip(&tags);
        let headers: Vec<_> =
            headers.filter_map(|(name, tag)| Some((name, tag.as_deref()?))).collect();
        let before = self.get("k");
        let path = format!("kv/k?{}", query.join("&").trim_start_matches('&'));
        let has_body = method == "PUT" || op == "op=append";
        let status = self.does(method, &path, &headers, if has_body { "3" } else { "" });
        assert!([200, 412].contains(&status), "{method} {path}: {status}");
        let changes = status == 200 && (exists || method != "DELETE");
        assert_eq!(self.get("k").0 != before.0, changes, "{method} {path} {headers:?}");
        status == 200
    }
}

#[tokio::test]
async fn a_write_is_executed_exactly_if_all_of_its_conditions_hold() {
    use Named::{Current, Earlier, Nothing, Special};
    let store = Store::start().await;
    let all = [Nothing, Current, Earlier, Special];
    let writes = [
        ("PUT", ""),
        ("POST", "op=append"),
        ("DELETE", ""),
        ("PUT", "ttl_ms=3600000"),
        ("POST", "op=increment"),
    ];
    // The writes take turns, because they share the code that joins the conditions.
    for (case, write) in (0..128).zip(writes.into_iter().cycle()) {
        let exists = case < 64;
        let named @ [number, is, is_not] = [1, 4, 16].map(|place| all[case / place % 4]);
        let matches = |tag| exists && matches!(tag, Current | Special);
        let has_number = number == Nothing || number == if exists { Current } else { Special };
        let holds = has_number && (is == Nothing || matches(is)) && !matches(is_not);
        assert_eq!(store.executes(write, exists, named), holds, "{write:?} {exists} {named:?}");
    }
}

#[tokio::test]
async fn a_header_that_cannot_be_honoured_is_refused() {
    let store = Store::start().await;
    assert_eq!(store.does("PUT", "kv/a", &[], "here"), 200);
    let before = store.revision();
    for (name, value, status) in [
        ("If-Match", "2", 400),
        ("If-None-Match", "", 400),
        ("If-Unmodified-Since", "Sat, 29 Oct 1994 19:43:31 GMT", 400),
        ("Content-Range", "bytes 0-0/4", 400),
        ("Content-Encoding", "gzip", 415),
    ] {
        assert_eq!(store.does("PUT", "kv/a", &[(name, value)], "x"), status, "{name}");
        assert_eq!(store.does("POST", "kv/a?op=append", &[(name, value)], "x"), status, "{name}");
    }
    let since = [("If-Unmodified-Since", "Sat, 29 Oct 1994 19:43:31 GMT")];
    assert_eq!(store.does("DELETE", "kv/a", &since, ""), 400);
    assert_eq!(store.does("POST", "session", &[("If-None-Match", "*")], ""), 400);
    assert_eq!((store.get("a").0.as_str(), store.revision()), ("here", before));
    // Headers that may be ignored are ignored: the whole value is returned with 200.
    for (name, value) in
        [("Range", "bytes=0-0"), ("If-Modified-Since", "Sat, 29 Oct 1994 19:43:31 GMT")]
    {
        assert_eq!(store.does("GET", "kv/a", &[(name, value)], ""), 200, "{name}");
    }
}

#[tokio::test]
async fn a_retry_of_a_conditional_write_gets_the_first_reply() {
    let store = Store::start().await;
    let session = store.ask("POST", "session", &[], "").json()["session"].clone();
    let tag = store.ask("PUT", "kv/a", &[], "x").header("ETag");
    for (id, method, path, condition) in [
        (1, "POST", "kv/a?op=append", ("If-Match", &tag[..])),
        (2, "DELETE", "kv/a", ("If-Match", "*")),
        (3, "PUT", "kv/a", ("If-None-Match", "*")),
        (4, "PUT", "kv/a", ("If-None-Match", "*")),
        (5, "DELETE", "kv/a", ("If-Match", &tag[..])),
    ] {
        let key = format!("{session}/{id}");
        let headers = [("Idempotency-Key", &key[..]), condition];
        let ask = || {
            let answer =
                store.ask(method, path, &headers, if method == "DELETE" { "" } else { "y" });
            (answer.status, answer.json())
        };
        let first = ask();
        assert_eq!(first.0, if id < 4 { 200 } else { 412 }, "{method} {path}: {first:?}");
        assert_eq!(ask(), first, "{method} {path}");
    }
    // A different request that reuses an ID gets an error.
    let key = format!("{session}/2");
    let other = store.ask("PUT", "kv/a", &[("Idempotency-Key", &key)], "z");
    assert_eq!((other.status, &other.json()["code"]), (400, &"bad_request".into()));
    assert_eq!(store.get("a").0, "y");
}
