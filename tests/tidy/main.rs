//! Checks what the compiler cannot: the core's purity, the layering, and that tables and paths are
//! up to date.

use std::path::Path;

mod build;
mod linux;
mod texts;

/// Every file and folder of the project, as a path from its root.
fn tree() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let entry = entry.unwrap();
            let path = entry.path();
            let name = path.strip_prefix(root).unwrap().to_string_lossy().into_owned();
            let is_hidden = |part: &str| {
                part.starts_with('.') && ![".ci", ".config", ".github"].contains(&part)
            };
            let is_made = |part| is_hidden(part) || ["target", "node_modules"].contains(&part);
            if name != "data" && !name.split('/').any(is_made) {
                folders.extend(entry.file_type().unwrap().is_dir().then_some(path));
                found.push(name);
            }
        }
    }
    found.sort();
    found
}

/// The name and text of every Rust file.
fn all() -> Vec<(String, String)> {
    let names = tree().into_iter().filter(|name| name.ends_with(".rs"));
    names.map(|name| (name.clone(), read(&name))).collect()
}

/// A file's lines of code, without comments.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.trim_start().starts_with("//"))
}

#[test]
fn the_core_has_no_clock_disk_socket_thread_or_unordered_map() {
    let forbidden = [
        "Instant::now",
        "SystemTime",
        "std::fs",
        "std::net",
        "std::thread",
        "HashMap",
        "HashSet",
        "actix",
        "tokio",
        "async fn",
        "sled",
    ];
    for (name, text) in all() {
        // The simulator's command line tool may use files, threads and a clock.
        let tool = name.starts_with("src/sim/bin/");
        let is_pure = ["sync", "protocol", "raft", "state", "core", "sim", "etcd/takeover"]
            .iter()
            .any(|it| name.starts_with(&format!("src/{it}/")));
        if !is_pure || name.contains("tests") || tool {
            continue;
        }
        for line in code(&text) {
            for word in forbidden {
                assert!(!line.contains(word), "{name}: `{word}` does not belong in the core");
            }
        }
    }
}

/// Whether a file belongs to the actors or the server, and is not a test.
fn is_of_a_node(name: &str) -> bool {
    (name.starts_with("actors/") || name.starts_with("src/server/")) && !name.contains("tests")
}

#[test]
fn every_message_is_in_the_table_of_messages() {
    let files = all();
    let named = |(name, _): &&(String, String)| name == "actors/messages/mod.rs";
    let (_, table) = files.iter().find(named).unwrap();
    for (name, text) in &files {
        if !name.starts_with("actors/") || name.contains("tests") {
            continue;
        }
        for message in text.split("Message)]\n").skip(1) {
            let mut words = message.split([' ', ';', '(', '<', '\n']);
            let word = words.by_ref().skip_while(|word| !["struct", "enum"].contains(word)).nth(1);
            let word = word.unwrap();
            let is_there = table
                .lines()
                .any(|line| line.starts_with("//! |") && line.contains(&format!("`{word}`")));
            assert!(is_there, "{name}: `{word}` is not in the table of actors/messages/mod.rs");
        }
    }
}

/// The parts of `actors/`, from the bottom up.
const LAYERS: [&str; 20] = [
    "runtime",
    "jwt",
    "events",
    "settings",
    "budget",
    "node_status",
    "applied_state",
    "monitoring",
    "messages",
    "log_store_actor",
    "peer_actor",
    "background::metadata_actor",
    "background::checkpoint",
    "state_machine_actor",
    "background::snapshot",
    "raft_actor",
    "gateway",
    "client_session_actor",
    "background",
    "lifecycle",
];

/// The first layer that a module's path begins with.
fn layer(path: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| path.starts_with(layer))
}

#[test]
fn a_part_of_the_actors_imports_only_the_parts_below_it() {
    for (name, text) in all() {
        let Some(path) = name.strip_prefix("actors/") else { continue };
        if path == "lib.rs" || path.ends_with("tests.rs") {
            continue;
        }
        let own = layer(&path.replace('/', "::"));
        assert!(own.is_some(), "{name}: add its folder to LAYERS");
        for used in code(&text).flat_map(|line| line.split("crate::").skip(1)) {
            // A list in braces may name any part.
            let layer = layer(used).unwrap_or(LAYERS.len() - 1);
            assert!(Some(layer) <= own, "{name} imports {used} from above");
        }
    }
}

/// These actors get a `NodeParts`, or single parts. Raft's host reports the whole node's condition.
#[test]
fn an_actor_gets_only_the_parts_of_the_status_that_it_uses() {
    let files = all();
    for actor in [
        "raft_actor",
        "log_store_actor",
        "state_machine_actor",
        "background/checkpoint",
        "background/snapshot",
        "background/metadata_actor",
    ] {
        let is_own = |name: &str| name.starts_with(&format!("actors/{actor}"));
        assert!(files.iter().any(|(name, _)| is_own(name)), "{actor} is not there");
        for (name, text) in files.iter().filter(|(name, _)| is_own(name)) {
            let is_exempt = name.ends_with("tests.rs") || name.ends_with("process_host.rs");
            let has_all = code(text).any(|line| line.contains("NodeStatus"));
            assert!(is_exempt || !has_all, "{name}: pass only what it needs");
        }
    }
}

#[test]
fn raft_and_its_peers_take_no_lock_and_touch_no_file() {
    let places =
        ["actors/raft_actor/", "actors/peer_actor/", "actors/node_status/", "src/server/peers/"];
    for (name, text) in
        all().iter().filter(|(name, _)| places.iter().any(|it| name.starts_with(it)))
    {
        for word in ["Authenticator", "SharedState", "Mutex", "RwLock", "std::fs"] {
            assert!(!text.contains(word), "{name} uses {word}");
        }
    }
}

#[test]
fn raft_actor_only_carries_out_effects() {
    let files = all().into_iter().filter(|(name, _)| name.starts_with("actors/raft_actor/"));
    let text: String = files.map(|(_, text)| text).collect();
    assert!(!text.is_empty(), "actors/raft_actor/ is not there");
    assert!(!text.contains("Command::"), "only the replica builds commands");
}

/// The server forwards the messages of peers and sockets to actors. All other requests must go
/// through the gateway.
#[test]
fn no_protocol_sends_to_an_actor() {
    for (name, text) in all() {
        if ["etcd", "http", "ui"].iter().any(|it| name.starts_with(&format!("src/server/{it}/"))) {
            assert!(
                !text.contains("do_send") && !text.contains("Addr<"),
                "{name}: use the gateway"
            );
        }
    }
}

/// A task that is started another way would go on after its node has halted, and a panic in it
/// would go unnoticed.
#[test]
fn actors_start_tasks_and_threads_only_under_the_guard() {
    let unguarded = [
        "actix::spawn",
        "actix_rt::spawn",
        "tokio::spawn",
        "task::spawn",
        "thread::spawn",
        "thread::Builder",
        "Arbiter::new",
        "Arbiter::builder",
        "ArbiterBuilder",
        "start_in_arbiter",
        ").start()",
        "::create(",
    ];
    for (name, text) in all() {
        let guards = ["actors/runtime/tasks.rs", "src/server/build.rs"];
        if !is_of_a_node(&name) || guards.contains(&&*name) {
            continue;
        }
        for line in code(&text).take_while(|line| !line.starts_with("mod tests {")) {
            let found = unguarded.iter().find(|word| line.contains(**word));
            assert_eq!(found, None, "{name}: use actors/runtime/tasks.rs");
        }
    }
}

#[test]
fn the_libraries_take_nothing_that_belongs_to_the_process() {
    let taken =
        ["process::exit", "process::abort", "set_hook", "setrlimit", "set_logger", "set_var"];
    let libraries = [
        "actors/",
        "src/backup/",
        "src/client/",
        "src/config/",
        "src/net/",
        "src/node/",
        "src/server/",
        "src/store/",
        "src/sync/",
        "src/tools/",
    ];
    for (name, text) in all() {
        if libraries.iter().any(|folder| name.starts_with(folder)) && !name.contains("tests") {
            let found = taken.iter().find(|word| code(&text).any(|line| line.contains(**word)));
            assert_eq!(found, None, "{name}: only the binary may do that");
        }
    }
}

#[test]
fn no_unfinished_work_is_marked_in_the_code() {
    let marks = ["TO".to_owned() + "DO", "FIX".to_owned() + "ME", "un".to_owned() + "implemented!"];
    for (name, text) in all() {
        for mark in &marks {
            assert!(!text.contains(mark.as_str()), "{name}: {mark}");
        }
    }
}

/// What a file says to its readers: a whole page, or the comments of a program.
fn prose<'a>(name: &str, text: &'a str) -> Vec<&'a str> {
    let after = |mark| text.lines().filter_map(move |line| Some(line.split_once(mark)?.1));
    let slashes = || after("// ").chain(after("//! "));
    match name.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "md" => vec![text],
        "rs" | "go" | "c" => slashes().collect(),
        "js" | "mjs" => {
            let blocks = text.split("/**").skip(1).filter_map(|rest| rest.split("*/").next());
            slashes().chain(blocks).collect()
        }
        "py" => after("# ").chain(text.split("\"\"\"").skip(1).step_by(2)).collect(),
        "sh" | "toml" | "yml" | "yaml" => after("# ").collect(),
        _ if text.starts_with("#!") => after("# ").collect(),
        _ => Vec::new(),
    }
}

/// The words that look like paths: they begin with one of the project's folders, or end like a
/// source file. Patterns, URLs and a reader's own files are left out. So are the files of other
/// projects, which are written as `sled:src/lru.rs`.
fn paths(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split(|letter: char| letter.is_whitespace() || "`'\"()[],;|#=".contains(letter));
    words.map(|word| word.trim_end_matches(['.', ':'])).filter(|word| {
        let endings = [".rs", ".py", ".js", ".mjs", ".css", ".md", ".sh", ".go", ".c", ".diff"];
        let is_source = endings.iter().any(|end| word.ends_with(end) && word != end);
        let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
        let is_elsewhere = word.starts_with('/')
            || word.starts_with("./")
            || word.contains("NAME")
            || *word == "Node.js";
        (is_source || is_rooted(word)) && is_plain && !is_elsewhere
    })
}

fn is_rooted(path: &str) -> bool {
    let top =
        [".ci", "actors", "benches", "clients", "docs", "examples", "packaging", "src", "tests"];
    path.split_once('/').is_some_and(|(first, _)| top.contains(&first))
}

/// Whether a reader of the file `from` can find `path`, which may be relative to any folder above
/// that file. It may also be just the end of a longer path. In that case, a Rust file that names
/// another Rust file must mean one in its own crate.
fn is_found(tree: &[String], from: &str, path: &str) -> bool {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let above = || Path::new(from).ancestors().skip(1);
    let home = above().find(|folder| root.join(folder).join("Cargo.toml").exists()).unwrap();
    let is_near =
        |name: &Path| !(from.ends_with(".rs") && path.ends_with(".rs")) || name.starts_with(home);
    let mut names = tree.iter().map(Path::new);
    above().any(|folder| root.join(folder).join(path).exists())
        || (!is_rooted(path) && names.any(|name| name.ends_with(path) && is_near(name)))
}

#[test]
fn every_path_that_a_page_or_a_comment_names_is_there() {
    let tree = tree();
    let mut count = 0;
    let mut wrong = Vec::new();
    for name in &tree {
        // Folders and binary files have no text.
        let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name));
        for path in prose(name, &text.unwrap_or_default()).into_iter().flat_map(paths) {
            count += 1;
            wrong.extend((!is_found(&tree, name, path)).then(|| format!("{name} names {path}")));
        }
    }
    assert!(wrong.is_empty(), "these paths are not there:\n{}", wrong.join("\n"));
    assert!(count > 500, "only {count} paths were found");
}

/// Reads a file, given its path from the project's root.
fn read(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"))
}
