//! Turns a case into a store and the calls to make on it.

use std::fmt;
use std::sync::LazyLock;

use crate::case::{Case, Choices, Draw, below};
use crate::grammar::{self, Call, Protocol};
use crate::term::{Field, Term};

/// How often the number of calls is doubled. Seeds start at 0.
pub(crate) const CALLS_DOUBLED: &str = "doubled";
/// The same for the size of the store.
pub(crate) const STORE_DOUBLED: &str = "store.doubled";
/// Every store has the leases from 1 to this number.
pub(crate) const LEASES: usize = 256;

// The longest parts that the node's limits allow, with a little room to grow.
const KEY_BYTES: usize = 65_000;
const VALUE_BYTES: usize = 1_400_000;
const REQUEST_BYTES: usize = 2_000_000;
/// Half of the limit, which a list shares with the lists inside it.
const LIST_LENGTH: usize = 63;
const STORE_BYTES: usize = 64 << 20;

static CALLS: LazyLock<Vec<Call>> = LazyLock::new(grammar::calls);

/// The indexes of the calls. A call with more fields has more to try, so it is there several times.
static DECK: LazyLock<Vec<usize>> = LazyLock::new(|| {
    let copies = |call: &Call| match call.rule {
        rule if rule.contains("success") => 10,
        rule if ["key", "prefix", "value"].iter().any(|it| rule.contains(it)) => 2,
        _ => 1,
    };
    CALLS.iter().enumerate().flat_map(|(index, call)| vec![index; copies(call)]).collect()
});

#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) store: Vec<Family>,
    pub(crate) steps: Vec<Step>,
    pub(crate) choices: Choices,
}

/// Keys of one shape: `ROOT/FOLDER/PLACE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Family {
    pub(crate) root: &'static str,
    /// Keeps the families of a store apart.
    pub(crate) number: usize,
    pub(crate) keys: usize,
    pub(crate) name_bytes: usize,
    pub(crate) value_bytes: usize,
    pub(crate) keys_per_folder: usize,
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
    pub(crate) reading: Reading,
    /// After this many bytes, even the clients that read stop.
    pub(crate) read_bytes: usize,
    pub(crate) has_session: bool,
    pub(crate) then: Turnover,
    /// Whether the turnover also happens if the node says that it holds nothing for the calls.
    pub(crate) distrusts_node: bool,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    All,
    Slowly,
    Nothing,
}

/// What another client does to the whole store while the calls are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turnover {
    Nothing,
    NewValues,
    NewKeys,
}

impl Plan {
    /// `address` is the only one that a call may name, so that the node dials no stranger.
    pub(crate) fn of(case: &Case, address: &str) -> Self {
        let mut draw = Draw::of(case);
        let store = draw_store(&mut draw);
        let mut builder = Builder { draw, store: &store, address };
        // A prime spreads the seeds over the deck, and still reaches every card.
        let card = usize::try_from(case.seed % DECK.len() as u64).unwrap_or(0) * 7_919 % DECK.len();
        let first = builder.draw.choose("a.call", CALLS.len(), |_| DECK[card]);
        let mut steps = vec![builder.step("a", CALLS[first])];
        if builder.draw.chance("b", 10) {
            let second =
                builder.draw.choose("b.call", CALLS.len(), |it| DECK[below(it, DECK.len())]);
            steps.push(builder.step("b", CALLS[second]));
        }
        let choices = builder.draw.made;
        Self { store, steps, choices }
    }

    /// Cases of one kind probably have the same cause. Damage meets a protocol's decoder, not a call.
    pub(crate) fn kind(&self) -> String {
        let kind = |Step { call, damage, .. }: &Step| match damage {
            Some(damage) => format!("{:?} {damage:?}", call.protocol),
            None => format!("{:?} {}", call.protocol, call.name),
        };
        self.steps.iter().map(kind).collect::<Vec<_>>().join(" + ")
    }
}

fn draw_store(draw: &mut Draw) -> Vec<Family> {
    let doubled = draw.choose(STORE_DOUBLED, 4, |_| 0);
    let mut room = STORE_BYTES;
    let family = |number: usize| {
        let path = |name: &str| format!("store.{number}.{name}");
        let bytes = room.min(draw.one_of(&path("mebibytes"), &[0_usize, 2, 8]) << (20 + doubled));
        room -= bytes;
        let root = draw.one_of(&path("root"), &["key", "lock", "election", "queue", "etcd-lock"]);
        let name_bytes = draw.size(&path("name"), KEY_BYTES);
        // Few keys of each store would be long if their values mostly were too.
        let is_short = draw.chance(&path("short"), 40);
        let value_bytes = if is_short { 1 } else { draw.size(&path("value"), VALUE_BYTES) };
        let keys = (bytes / (name_bytes + value_bytes + 200)).min(1_024 << doubled);
        let keys_per_folder = draw.size(&path("folder"), LEASES);
        Family { root, number, keys, name_bytes, value_bytes, keys_per_folder }
    };
    (0..3).map(family).filter(|it| it.keys > 0).collect()
}

impl Family {
    pub(crate) fn prefix(&self) -> String {
        format!("{}/{}-", self.root, self.number)
    }

    pub(crate) fn key(&self, index: usize) -> Vec<u8> {
        let place = match self.root {
            "lock" | "election" => format!("{:016x}", self.lease(index)),
            "etcd-lock" => format!("{:x}", self.lease(index)),
            _ => format!("{index:019}"),
        };
        let (folder, name) = (index / self.keys_per_folder, "n".repeat(self.name_bytes));
        format!("{}{folder:07}{name}/{place}", self.prefix()).into_bytes()
    }

    pub(crate) fn lease(&self, index: usize) -> usize {
        if matches!(self.root, "key" | "queue") { 0 } else { 1 + index % LEASES }
    }
}

struct Builder<'a> {
    draw: Draw<'a>,
    store: &'a [Family],
    address: &'a str,
}

impl Builder<'_> {
    fn step(&mut self, path: &str, call: Call) -> Step {
        use Damage::{DeepNesting, LongList, LongText, Unfinished, UnknownField};
        let at = |name: &str| format!("{path}.{name}");
        let mut request = self.map(path, call.rule);
        // A damaged address could become a host name, which the node would look up.
        let has_address = call.rule.contains("address") || call.rule.contains("url");
        let damages = [LongText, LongText, LongList, DeepNesting, UnknownField, Unfinished];
        let damage = (!has_address && self.draw.chance(&at("damage"), 20))
            .then(|| self.draw.one_of(&at("damage.kind"), &damages));
        if let Some(damage) = damage.filter(|it| *it != Unfinished) {
            self.damage(&at("damage"), &mut request, damage);
        }
        let (bytes, terms) = (request.bytes().max(1), request.sum(|_| 1));
        let doubled = self.draw.choose(CALLS_DOUBLED, 6, |_| 0);
        let most = ((6 << 20) / bytes).min(100_000 / terms).max(1);
        let is_stream = call.rule.ends_with('*');
        let messages = if is_stream { self.draw.size(&at("messages"), 512).min(most) } else { 1 };
        let most = (most / messages).min(64).min(4_096 / messages);
        let count = most.div_ceil(self.draw.one_of(&at("calls"), &[64, 8, 1, 1, 1])) << doubled;
        let readings = [Reading::All, Reading::Slowly, Reading::Nothing];
        let turnovers = [Turnover::Nothing, Turnover::NewValues, Turnover::NewKeys];
        Step {
            call,
            request,
            damage,
            count,
            messages,
            connections: (self.draw.size(&at("connections"), 16) << (doubled / 2)).min(count),
            reading: self.draw.one_of(&at("reading"), &readings),
            read_bytes: (8 << 20) << doubled,
            has_session: call.name.contains("Retry") || self.draw.chance(&at("session"), 15),
            then: self.draw.one_of(&at("then"), &turnovers),
            distrusts_node: self.draw.chance(&at("then.anyway"), 15),
        }
    }

    fn map(&mut self, path: &str, rule: &str) -> Term {
        let (mut fields, mut tag) = (Vec::new(), 1);
        for word in rule.split_whitespace().filter(|it| *it != "*") {
            let forms: Vec<_> =
                word.trim_end_matches(['?', '~', '!']).split('|').zip(tag..).collect();
            tag += forms.len() as u64;
            let path = format!("{path}.{}", forms[0].0.split(['=', '@']).next().unwrap_or(word));
            let percent = match word.chars().last() {
                Some('?') => 50,
                Some('!') => 25,
                Some('~') => 10,
                _ => 100,
            };
            if percent < 100 && !self.draw.chance(&path, percent) {
                continue;
            }
            let (form, tag) = self.draw.one_of(&format!("{path}.form"), &forms);
            let (name, kind) = form.split_once('=').unwrap_or((form, form));
            let (name, tag) = name.split_once('@').map_or((name, tag), |(name, tag)| {
                (name, tag.parse().expect("a number follows `@`"))
            });
            let term = if word.ends_with('!') { Term::True } else { self.term(&path, kind) };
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
            "prefix" => {
                let prefixes = self.store.iter().map(Family::prefix);
                let prefixes: Vec<_> = [String::new()].into_iter().chain(prefixes).collect();
                Term::Bytes(self.draw.one_of(&at("of"), &prefixes).into())
            }
            "end" => Term::Bytes(vec![0]),
            "value" => Term::Bytes(vec![b'v'; self.draw.size(&at("bytes"), VALUE_BYTES)]),
            "hash" => Term::Bytes(vec![b'h'; 32]),
            "name" => Term::Name(self.draw.size(&at("bytes"), 240)),
            "lease" => Term::Counter(self.draw.one_of(&at("of"), &[1, LEASES, LEASES])),
            "limit" => number(self.draw.size(&at("is"), 10_000)),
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
        let family = if !self.store.is_empty() && self.draw.chance(&at("stored"), 60) {
            self.draw.one_of(&at("of"), self.store)
        } else {
            let name_bytes = self.draw.one_of(&at("bytes"), &[1, 1, 1_000, KEY_BYTES]);
            let keys = 1 << 20;
            Family { root: "key", number: 9, keys, name_bytes, value_bytes: 0, keys_per_folder: 1 }
        };
        Term::Key(family, if self.draw.chance(&at("varies"), 40) { family.keys } else { 1 })
    }

    /// As many equal elements as fit in a request, sometimes after one other element.
    fn list(&mut self, path: &str, kind: &str) -> Term {
        let first = format!("{path}.first");
        let first = self.draw.chance(&first, 30).then(|| (1, self.term(&first, kind)));
        let each = self.term(&format!("{path}.each"), kind);
        let fitting = (REQUEST_BYTES / each.bytes().max(1)).min(32_768 / each.sum(|_| 1)).max(1);
        let count = self.draw.size(&format!("{path}.count"), LIST_LENGTH).min(fitting);
        Term::List(first.into_iter().chain([(count, each)]).collect())
    }

    /// Damages one field, at any depth.
    fn damage(&mut self, path: &str, term: &mut Term, damage: Damage) {
        let at = |name: &str| format!("{path}.{name}");
        let fields = match term {
            Term::List(runs) => {
                runs.truncate(1);
                runs[0].0 = 1;
                return self.damage(path, &mut runs[0].1, damage);
            }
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
                Term::List(vec![(self.draw.size(&at("count"), 1 << 17), each)])
            }
            Damage::DeepNesting => (0..self.draw.size(&at("depth"), 200))
                .fold(Term::True, |term, _| {
                    Term::Map(vec![Field { name: field.name.clone(), tag: field.tag, term }])
                }),
            _ => Term::Text(self.text(path)),
        };
    }

    /// A run of one character of each class that an encoder may treat apart.
    fn text(&mut self, path: &str) -> String {
        let letters = ["a", "7", "\"", "\u{1}", "\u{7f}", "\u{80}"];
        let letter = self.draw.one_of(&format!("{path}.letter"), &letters);
        letter.repeat(self.draw.size(&format!("{path}.bytes"), REQUEST_BYTES / 2))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.iter().try_for_each(|family| writeln!(f, "  stored: {family:?}"))?;
        for step in &self.steps {
            let Step { call: Call { protocol, name, .. }, count, messages, connections, .. } = step;
            writeln!(
                f,
                "  {count} calls of {protocol:?} {name}, each {messages} × {}",
                step.request
            )?;
            let Step { reading, damage, has_session, then, .. } = step;
            writeln!(
                f,
                "    connections: {connections}, reading: {reading:?}, damage: {damage:?}, \
                 session: {has_session}, then the store gets: {then:?}"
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
    for seed in 0..DECK.len() as u64 {
        let case = Case::of(seed);
        let case = case.changed(&plan(&case).choices, &mut random);
        let repeated: Case = case.to_string().parse().unwrap();
        assert_eq!(plan(&repeated).to_string(), plan(&case).to_string());
    }
}
