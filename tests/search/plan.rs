//! Turns a case into a store and the calls to make on it.

use std::fmt;

use crate::case::{Case, Choices, Draw, below};
use crate::grammar::{self, Call, Protocol};
use crate::sweep::{CALLS, Card, SWEEP, Store, Way};
use crate::term::{Field, Term};

/// Every store has the leases from 1 to this number.
pub(crate) const LEASES: usize = 256;

// The longest parts that the node's limits allow, with a little room to grow.
const KEY_BYTES: usize = 65_000;
const VALUE_BYTES: usize = 1_400_000;
const REQUEST_BYTES: usize = 2_000_000;
/// Half of the limit, which a list shares with the lists inside it.
const LIST_LENGTH: usize = 63;
/// Four fifths of the quota.
const STORE_BYTES: usize = 64 << 20;
/// More would take too long to write.
const STORE_KEYS: usize = 1 << 16;
const KEYS_PER_FOLDER: usize = 16;
/// The most calls of a step, and their bytes: enough to fill the node if it keeps them.
const CALLS_AT_ONCE: usize = 512;
const SENT_BYTES: usize = 192 << 20;

#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) store: Store,
    pub(crate) way: Way,
    pub(crate) steps: Vec<Step>,
    pub(crate) choices: Choices,
}

/// Keys of one shape: `ROOT/FOLDER/PLACE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Family {
    pub(crate) root: &'static str,
    pub(crate) keys: usize,
    pub(crate) name_bytes: usize,
    pub(crate) value_bytes: usize,
}

/// Many copies of one call. Their clients stay until the case ends.
#[derive(Clone)]
pub(crate) struct Step {
    pub(crate) call: Call,
    pub(crate) request: Term,
    pub(crate) damage: Option<Damage>,
    pub(crate) count: usize,
    /// How many requests each call has, if it is a stream.
    pub(crate) messages: usize,
    pub(crate) connections: usize,
    /// The clients stop reading after this many bytes.
    pub(crate) read_bytes: usize,
    pub(crate) has_session: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    LongText,
    LongList,
    DeepNesting,
    UnknownField,
    /// The last byte never comes.
    Unfinished,
}

impl Plan {
    /// `address` is the only one that a call may name, so that the node dials no stranger.
    pub(crate) fn of(case: &Case, address: &str) -> Self {
        let mut draw = Draw::of(case);
        let card = SWEEP[usize::try_from(case.seed % SWEEP.len() as u64).expect("an index")];
        let store = draw.given("store", &Store::ALL, card.store);
        let way = draw.given("way", &Way::ALL, card.way);
        let is_plain = !draw.chance("options", 50);
        let (families, has_long_lists) = (Family::all_of(store), way != Way::Damaged);
        let mut builder =
            Builder { draw, card, store: families, way, is_plain, has_long_lists, address };
        let first = builder.draw.choose("a.call", CALLS.len(), |_| card.call);
        let mut steps = vec![builder.step("a", CALLS[first])];
        if builder.draw.chance("b", 5) {
            let second = builder.draw.choose("b.call", CALLS.len(), |it| below(it, CALLS.len()));
            steps.push(builder.step("b", CALLS[second]));
        }
        Self { store, way, steps, choices: builder.draw.made }
    }

    /// Cases of one kind probably have the same cause. Damage meets a protocol's decoder, not a call.
    pub(crate) fn kind(&self) -> String {
        let kind = |Step { call, damage, request, .. }: &Step| match damage {
            Some(damage) => format!("{:?} {damage:?}", call.protocol),
            None => format!("{:?} {}{}", call.protocol, call.name, request.outline()),
        };
        let steps: Vec<_> = self.steps.iter().map(kind).collect();
        format!("{:?} {:?} {}", self.store, self.way, steps.join(" + "))
    }
}

impl Family {
    /// A store has equal shares of ordinary keys, and of each kind that the node knows by its name.
    pub(crate) fn all_of(store: Store) -> Vec<Self> {
        let roots = ["data", "election", "etcd-lock", "lock", "queue"];
        let (keys, name_bytes, value_bytes) = match store {
            Store::Small => (roots.len(), 1, VALUE_BYTES),
            Store::LongKeys => (STORE_BYTES / KEY_BYTES, KEY_BYTES, 1),
            Store::LargeValues => (STORE_BYTES / VALUE_BYTES, 1, VALUE_BYTES),
            Store::ManyKeys => (STORE_KEYS, 1, 1),
        };
        roots.map(|root| Self { root, keys: keys / roots.len(), name_bytes, value_bytes }).into()
    }

    pub(crate) fn prefix(&self) -> String {
        format!("{}/", self.root)
    }

    pub(crate) fn key(&self, index: usize) -> Vec<u8> {
        let place = match self.root {
            "lock" | "election" => format!("{:016x}", self.lease(index)),
            "etcd-lock" => format!("{:x}", self.lease(index)),
            _ => format!("{index:019}"),
        };
        let (folder, name) = (index / KEYS_PER_FOLDER, "n".repeat(self.name_bytes));
        format!("{}{folder:07}{name}/{place}", self.prefix()).into_bytes()
    }

    pub(crate) fn lease(&self, index: usize) -> usize {
        if matches!(self.root, "data" | "new" | "queue") { 0 } else { 1 + index % LEASES }
    }
}

struct Builder<'a> {
    draw: Draw<'a>,
    card: Card,
    store: Vec<Family>,
    way: Way,
    /// Half of the cases have every common field and no rare one, since many rare ones make a call do less.
    is_plain: bool,
    /// Whether a list in the current part may be long. Nodes refuse a request in which all are.
    has_long_lists: bool,
    address: &'a str,
}

impl Builder<'_> {
    fn step(&mut self, path: &str, call: Call) -> Step {
        use Damage::{DeepNesting, LongList, LongText, Unfinished, UnknownField};
        let at = |name: &str| format!("{path}.{name}");
        // A damaged address could become a host name, which the node would look up.
        let has_address = call.rule.contains("address") || call.rule.contains("url");
        let damages = [LongText, LongText, LongList, DeepNesting, UnknownField, Unfinished];
        let damage = (!has_address && self.way == Way::Damaged)
            .then(|| self.in_turn(&at("damage.kind"), &damages));
        let mut request = self.map(path, call.rule);
        if let Some(damage) = damage.filter(|it| *it != Unfinished) {
            self.damage(&at("damage"), &mut request, damage);
        }
        let most = (SENT_BYTES / request.bytes().max(1)).max(1);
        let is_stream = call.rule.ends_with('*');
        let messages = if is_stream { self.draw.size(&at("messages"), 512, 50) } else { 1 };
        let messages = messages.min(REQUEST_BYTES / request.bytes().max(1)).max(1);
        let (most, read_bytes) = match self.way {
            Way::Held => (2, 1 << 20),
            Way::Short | Way::Long | Way::Damaged => (
                (most / messages).clamp(1, CALLS_AT_ONCE),
                self.draw.one_of(&at("reads"), &[0, 0, 8 << 20]),
            ),
        };
        let count = self.draw.size(&at("calls"), most, 100);
        Step {
            call,
            request,
            damage,
            count,
            messages,
            connections: self.draw.size(&at("connections"), 32, 70).min(count),
            read_bytes,
            has_session: call.name.contains("Retry") || self.draw.chance(&at("session"), 15),
        }
    }

    /// The length of a key, a value or a name.
    fn length(&mut self, path: &str, most: usize) -> usize {
        self.draw.size(path, most, if self.way == Way::Long { 80 } else { 0 })
    }

    /// The copies of a card take the alternatives in turn, as long as there are copies enough.
    fn in_turn<T: Copy>(&mut self, path: &str, all: &[T]) -> T {
        let (Card { copy, copies, .. }, count) = (self.card, all.len());
        if copies < count {
            return self.draw.one_of(path, all);
        }
        (self.card.copy, self.card.copies) = (copy / count, copies / count);
        all[self.draw.choose(path, count, |_| copy % count)]
    }

    /// A part whose lists have one element each.
    fn short_term(&mut self, path: &str, kind: &str) -> Term {
        let had_long_lists = std::mem::replace(&mut self.has_long_lists, false);
        let term = self.term(path, kind);
        self.has_long_lists = had_long_lists;
        term
    }

    /// How often a field is there, in percent.
    fn frequency(&self, path: &str, word: &str) -> usize {
        match word.chars().last() {
            _ if self.way == Way::Damaged => 90,
            Some('?') if !self.is_plain || path.contains(".each") => 50,
            Some('?') if !word.contains('[') => 100,
            _ if self.is_plain => 0,
            Some('!' | ']') => 40,
            _ => 20,
        }
    }

    fn map(&mut self, path: &str, rule: &str) -> Term {
        let (mut fields, mut tag) = (Vec::new(), 1);
        let words = rule.split_whitespace().filter(|it| *it != "*");
        let lists: Vec<_> =
            words.clone().filter(|it| it.contains('[') && !it.ends_with('~')).collect();
        let long_list = (self.has_long_lists && !lists.is_empty())
            .then(|| self.in_turn(&format!("{path}.long"), &lists));
        for word in words {
            let forms: Vec<_> =
                word.trim_end_matches(['?', '~', '!']).split('|').zip(tag..).collect();
            tag += forms.len() as u64;
            let path = format!("{path}.{}", forms[0].0.split(['=', '@']).next().unwrap_or(word));
            let is_optional = word.ends_with(['?', '~', '!', ']']) && long_list != Some(word);
            if is_optional && !self.draw.chance(&path, self.frequency(&path, word)) {
                continue;
            }
            let is_long = self.has_long_lists && long_list.is_none_or(|it| it == word);
            let at = format!("{path}.form");
            let (form, tag) =
                if is_long { self.in_turn(&at, &forms) } else { self.draw.one_of(&at, &forms) };
            let (name, kind) = form.split_once('=').unwrap_or((form, form));
            let (name, tag) = name.split_once('@').map_or((name, tag), |(name, tag)| {
                (name, tag.parse().expect("a number follows `@`"))
            });
            let term = if word.ends_with('!') {
                Term::True
            } else if is_long {
                self.term(&path, kind)
            } else {
                self.short_term(&path, kind)
            };
            fields.push(Field { name: name.to_owned(), tag, term });
        }
        Term::Map(fields)
    }

    fn term(&mut self, path: &str, kind: &str) -> Term {
        let at = |name: &str| format!("{path}.{name}");
        let number = |number: usize| Term::Number(number as u64);
        if let Some(element) = kind.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            return self.list(path, element);
        }
        match kind {
            "key" => self.key(path),
            "prefix" if self.draw.chance(&at("narrow"), 25) => {
                Term::Bytes(self.draw.one_of(&at("of"), &self.store).prefix().into())
            }
            "prefix" => Term::Bytes(Vec::new()),
            "end" => Term::Bytes(vec![0]),
            "value" => Term::Bytes(vec![b'v'; self.length(&at("bytes"), VALUE_BYTES)]),
            "hash" => Term::Bytes(vec![b'h'; 32]),
            "name" => Term::Name(self.length(&at("bytes"), 240)),
            "lease" => Term::Counter(self.draw.one_of(&at("of"), &[1, LEASES, LEASES])),
            "limit" => number(self.draw.size(&at("is"), 10_000, 80)),
            "revision" => number(self.draw.one_of(&at("is"), &[1, 2, 3, 20, 1 << 40])),
            "time" => number(self.draw.one_of(&at("is"), &[1_000, 600_000])),
            "number" => number(self.draw.one_of(&at("is"), &[0, 1, 2, 1 << 40, usize::MAX])),
            "store" => Term::Text("{store}".to_owned()),
            "consistency" => self.term(path, "linearizable/lease/stale"),
            "address" => Term::Text(self.address.to_owned()),
            "url" => Term::Text(format!("http://{}", self.address)),
            words if words.contains('/') => {
                let word = self.draw.one_of(&at("is"), &Vec::from_iter(words.split('/')));
                word.parse().map_or_else(|_| Term::Text(word.to_owned()), Term::Number)
            }
            // Lists in lists would never end.
            _ if path.matches(".each").count() + path.matches(".first").count() > 4 => {
                Term::Map(Vec::new())
            }
            part => self.map(path, grammar::part(part).unwrap_or_else(|| panic!("no type {part}"))),
        }
    }

    /// Keys of the store, or new ones. Either one key, or another one in each turn.
    fn key(&mut self, path: &str) -> Term {
        let at = |name: &str| format!("{path}.{name}");
        let family = if self.draw.chance(&at("new"), if self.way == Way::Long { 60 } else { 15 }) {
            let name_bytes = self.length(&at("bytes"), KEY_BYTES);
            Family { root: "new", keys: 1 << 20, name_bytes, value_bytes: 0 }
        } else if self.draw.chance(&at("later"), 25) {
            self.draw.one_of(&at("of"), &self.store)
        } else {
            // A range from here has the whole store.
            self.store[0]
        };
        Term::Key(family, if self.draw.chance(&at("varies"), 40) { family.keys } else { 1 })
    }

    /// As many equal elements as fit in a request, sometimes after one other element.
    fn list(&mut self, path: &str, kind: &str) -> Term {
        let each = self.term(&format!("{path}.each"), kind);
        if !self.has_long_lists {
            return Term::List(vec![(1, each)]);
        }
        let first = format!("{path}.first");
        let first = self.draw.chance(&first, 25).then(|| (1, self.short_term(&first, kind)));
        let fitting = (REQUEST_BYTES / each.bytes().max(1)).min(32_768 / each.sum(|_| 1)).max(1);
        let count = self.draw.size(&format!("{path}.count"), LIST_LENGTH, 90).min(fitting);
        Term::List(first.into_iter().chain([(count, each)]).collect())
    }

    /// Damages one field, at any depth.
    fn damage(&mut self, path: &str, term: &mut Term, damage: Damage) {
        let at = |name: &str| format!("{path}.{name}");
        let fields = match term {
            Term::List(runs) => return self.damage(path, &mut runs[0].1, damage),
            Term::Map(fields) => fields,
            _ => return,
        };
        if fields.is_empty() || damage == Damage::UnknownField {
            let name = self.text(path);
            return fields.push(Field { name, tag: 1_000, term: Term::True });
        }
        let index = self.draw.one_of(&at("field"), &Vec::from_iter(0..fields.len()));
        let field = &mut fields[index];
        if matches!(field.term, Term::Map(_) | Term::List(_)) && self.draw.chance(&at("in"), 50) {
            return self.damage(&at("in"), &mut field.term, damage);
        }
        field.term = match damage {
            Damage::LongList => {
                let each = self.draw.one_of(&at("each"), &[Term::Map(Vec::new()), Term::Number(0)]);
                Term::List(vec![(self.draw.size(&at("count"), 1 << 17, 80), each)])
            }
            Damage::DeepNesting => (0..self.draw.size(&at("depth"), 200, 50))
                .fold(Term::True, |term, _| {
                    Term::Map(vec![Field { name: field.name.clone(), tag: field.tag, term }])
                }),
            _ => Term::Text(self.text(path)),
        };
    }

    /// Characters of each class that an encoder may treat apart, or of one class.
    fn text(&mut self, path: &str) -> String {
        let letters = ["a", "7", "\"", "\u{1}", "\u{7f}", "\u{80}"];
        let unit = if self.draw.chance(&format!("{path}.mixed"), 50) {
            letters.concat()
        } else {
            self.draw.one_of(&format!("{path}.letter"), &letters).to_owned()
        };
        let encoded_bytes = serde_json::Value::from(unit.as_str()).to_string().len() - 2;
        unit.repeat(self.draw.size(&format!("{path}.bytes"), REQUEST_BYTES / encoded_bytes, 90))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  store: {:?}, way: {:?}", self.store, self.way)?;
        for step in &self.steps {
            let Step { call: Call { protocol, name, .. }, count, messages, connections, .. } = step;
            writeln!(
                f,
                "  {count} calls of {protocol:?} {name}, each {messages} × {}",
                step.request
            )?;
            let Step { read_bytes, damage, has_session, .. } = step;
            writeln!(
                f,
                "    connections: {connections}, bytes read: {read_bytes}, damage: {damage:?}, \
                 session: {has_session}"
            )?;
        }
        Ok(())
    }
}

impl Step {
    pub(crate) fn is_grpc(&self) -> bool {
        self.call.protocol == Protocol::Grpc
    }
}

#[test]
fn a_case_is_repeated_from_its_text() {
    let mut random = quorate_protocol::random::Random::new(0);
    let plan = |case: &Case| Plan::of(case, "127.0.0.1:1");
    for seed in (0..SWEEP.len() as u64).step_by(10) {
        let case = Case::of(seed);
        let case = case.changed(&plan(&case).choices, &mut random);
        let repeated: Case = case.to_string().parse().unwrap();
        assert_eq!(plan(&repeated).to_string(), plan(&case).to_string());
    }
}
