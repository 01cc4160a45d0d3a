//! `If-Match`, `If-None-Match` (RFC 9110 §13) and entity tags. A read's condition is checked
//! against its response. A write's condition goes through the log; see [`Revisions`].

use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::Failure;

use super::conditional_writes::Revisions;
use super::params::bad_request;

/// The tags that the resource must have, and those that it must not have.
#[derive(Debug)]
pub(super) struct Conditions {
    wanted: Option<Tags>,
    unwanted: Option<Tags>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, PartialEq, Eq)]
enum Tags {
    /// `*`, which matches any existing resource.
    Any,
    Named(Vec<Tag>),
}

/// An entity tag, without its quotes.
#[derive(Debug, PartialEq, Eq)]
struct Tag {
    weak: bool,
    text: String,
}

/// A key's tag, which changes with every write. It includes the store id, because different
/// stores use the same revisions.
pub(super) fn entry_tag(store: StoreId, mod_revision: u64) -> String {
    format!("\"{store:x}-{mod_revision}\"")
}

/// The header's name in its usual capitalization.
fn shown(name: &HeaderName) -> &'static str {
    if *name == IF_MATCH { "If-Match" } else { "If-None-Match" }
}

/// Refuses conditional headers on a request that has no resource to compare them with.
pub(super) fn unconditional(headers: &HeaderMap) -> Result<(), Failure> {
    for name in [IF_MATCH, IF_NONE_MATCH] {
        if headers.contains_key(&name) {
            return Err(bad_request(format!(
                "this request has no resource that `{name}` could apply to: remove that header"
            )));
        }
    }
    Ok(())
}

impl Conditions {
    /// The conditions of a request.
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Failure> {
        Ok(Self { wanted: tags(headers, &IF_MATCH)?, unwanted: tags(headers, &IF_NONE_MATCH)? })
    }

    /// Whether the conditions name tags, which mean something only in one store.
    pub(super) fn name_tags(&self) -> bool {
        [&self.wanted, &self.unwanted].into_iter().any(|tags| matches!(tags, Some(Tags::Named(_))))
    }

    /// The status that replaces a successful read if its condition is false. `current` is the
    /// response's tag (RFC 9110 §13.2.2).
    pub(super) fn evaluate(&self, current: Option<&str>) -> Option<StatusCode> {
        let current = current.and_then(|text| Tag::first(text)).map(|(tag, _)| tag);
        let named = |tags: &Tags, weakly: bool| match (tags, &current) {
            (Tags::Any, _) => true,
            (Tags::Named(_), None) => false,
            (Tags::Named(tags), Some(current)) => tags
                .iter()
                .any(|tag| tag.text == current.text && (weakly || !tag.weak && !current.weak)),
        };
        if self.wanted.as_ref().is_some_and(|tags| !named(tags, false)) {
            return Some(StatusCode::PRECONDITION_FAILED);
        }
        let is_unwanted = self.unwanted.as_ref().is_some_and(|tags| named(tags, true));
        is_unwanted.then_some(StatusCode::NOT_MODIFIED)
    }

    /// The revisions of the key at which a write is allowed. A weak tag never satisfies `If-Match`
    /// (RFC 9110 §8.8.3.2).
    pub(super) fn revisions(&self, store: StoreId) -> Revisions {
        let wanted = match &self.wanted {
            None => Revisions::any(),
            Some(Tags::Any) => Revisions::all_but([0]),
            Some(Tags::Named(tags)) => {
                let strong = tags.iter().filter(|tag| !tag.weak);
                Revisions::only(strong.filter_map(|tag| tag.revision(store)))
            }
        };
        wanted.and(match &self.unwanted {
            None => Revisions::any(),
            Some(Tags::Any) => Revisions::only([0]),
            Some(Tags::Named(tags)) => {
                Revisions::all_but(tags.iter().filter_map(|tag| tag.revision(store)))
            }
        })
    }
}

impl Tag {
    /// Parses the first tag of a list, and returns it with the remaining text.
    fn first(text: &str) -> Option<(Self, &str)> {
        let opaque = text.strip_prefix("W/");
        let (tag, rest) = opaque.unwrap_or(text).strip_prefix('"')?.split_once('"')?;
        Some((Self { weak: opaque.is_some(), text: tag.to_owned() }, rest))
    }

    /// The revision in a tag that [`entry_tag`] made for this store; `None` for any other tag.
    fn revision(&self, store: StoreId) -> Option<u64> {
        let revision = self.text.rsplit_once('-')?.1.parse().ok()?;
        (entry_tag(store, revision).trim_matches('"') == self.text).then_some(revision)
    }
}

/// Parses a header, which may occur several times. A malformed value is refused, not ignored.
fn tags(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Tags>, Failure> {
    if !headers.contains_key(name) {
        return Ok(None);
    }
    let lines: Vec<_> = headers.get_all(name).map(HeaderValue::as_bytes).collect();
    let line = String::from_utf8_lossy(&lines.join(&b',')).into_owned();
    let parsed = if line.trim() == "*" { Some(Tags::Any) } else { list(&line) };
    parsed.map(Some).ok_or_else(|| {
        let name = shown(name);
        bad_request(format!("`{name}` must be `*` or a list of tags in quotes, as in `ETag`"))
    })
}

fn list(mut rest: &str) -> Option<Tags> {
    let mut tags = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            return (!tags.is_empty()).then_some(Tags::Named(tags));
        }
        let (tag, after) = Tag::first(rest)?;
        rest = after.trim_start_matches([' ', '\t']);
        if !rest.is_empty() && !rest.starts_with(',') {
            return None;
        }
        tags.push(tag);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: StoreId = StoreId(0xabc);

    fn conditions(headers: &[(HeaderName, &'static str)]) -> Result<Conditions, Failure> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(name.clone(), HeaderValue::from_static(value));
        }
        Conditions::of(&map)
    }

    #[test]
    fn a_read_is_judged_as_the_rfc_says() {
        let tag = entry_tag(STORE, 7);
        let judged = |name: HeaderName, value, current| {
            conditions(&[(name, value)]).unwrap().evaluate(current).map(|status| status.as_u16())
        };
        let current = Some(&tag[..]);
        assert_eq!(judged(IF_NONE_MATCH, r#""abc-7""#, current), Some(304));
        assert_eq!(judged(IF_NONE_MATCH, r#""x,y", W/"abc-7""#, current), Some(304));
        assert_eq!(judged(IF_NONE_MATCH, r#""abc-8""#, current), None);
        assert_eq!(judged(IF_NONE_MATCH, "*", None), Some(304));
        assert_eq!(judged(IF_MATCH, r#""abc-8",,"abc-7""#, current), None);
        assert_eq!(judged(IF_MATCH, r#"W/"abc-7""#, current), Some(412));
        assert_eq!(judged(IF_MATCH, r#""abc-7""#, Some(r#"W/"abc-7""#)), Some(412));
        assert_eq!(judged(IF_MATCH, "*", None), None);
    }

    #[test]
    fn a_write_may_happen_at_the_revisions_that_its_tags_name() {
        let revisions = |name, value| conditions(&[(name, value)]).unwrap().revisions(STORE);
        assert_eq!(revisions(IF_MATCH, "*"), Revisions::all_but([0]));
        assert_eq!(revisions(IF_MATCH, r#""abc-7", W/"abc-8", "abc-9""#), Revisions::only([7, 9]));
        // A tag of another store, a foreign tag, and a tag with a different spelling.
        assert_eq!(revisions(IF_MATCH, r#""abd-7", "7", "abc-07""#), Revisions::only([]));
        assert_eq!(revisions(IF_NONE_MATCH, "*"), Revisions::only([0]));
        assert_eq!(revisions(IF_NONE_MATCH, r#"W/"abc-7""#), Revisions::all_but([7]));
        let both =
            [(IF_MATCH, r#""abc-7""#), (IF_MATCH, r#""abc-8""#), (IF_NONE_MATCH, r#""abc-8""#)];
        assert_eq!(conditions(&both).unwrap().revisions(STORE), Revisions::only([7]));
        assert_eq!(conditions(&[]).unwrap().revisions(STORE), Revisions::any());
    }

    #[test]
    fn a_malformed_tag_is_refused() {
        for wrong in ["7", "", "\"7", "\"7\" \"8\"", "*, \"7\"", "w/\"7\"", "'7'"] {
            assert!(conditions(&[(IF_MATCH, wrong)]).is_err(), "{wrong}");
            assert!(conditions(&[(IF_NONE_MATCH, wrong)]).is_err(), "{wrong}");
        }
    }
}
