//! What people type out of habit from etcdctl, redis-cli, consul and other programs, and what to
//! write here instead.

/// The commands that a habit concerns, its spellings, and the hint. Commas separate the commands,
/// and spaces the spellings. The first row that matches applies.
type Habit = (&'static str, &'static str, &'static str);

/// Stands for every command.
const ANY: &str = "*";

/// Unknown commands, and arguments too many. `""` is the place directly after `quorate`.
const WORDS: &[Habit] = &[
    (
        "",
        "start run serve server agent up daemon dev",
        "for all nodes: quorate cluster; for one: quorate node --id ID",
    ),
    (
        "",
        "stop down shutdown restart",
        "stop nodes with Ctrl-C or SIGTERM; to check first: quorate status --safe-to-stop ID",
    ),
    (
        "",
        "ping info health endpoint cluster-health alarm stats",
        "for the health of each node: quorate status",
    ),
    ("", "nodes peers operator", "to list the nodes: quorate members"),
    ("", "ui web dashboard", "open /ui/ at a client address, such as http://127.0.0.1:7101/ui/"),
    ("", "log logs", "nodes log to standard error; for what has happened: quorate events"),
    (
        "",
        "shell cli repl connect",
        "there is no prompt, each command connects by itself: quorate get KEY",
    ),
    ("", "kv", "leave out kv: quorate get KEY"),
    ("", "keys scan", "to list keys: quorate ls PREFIX"),
    ("", "read cat hget", "to read a key: quorate get KEY"),
    ("", "mget hgetall", "for the keys with a prefix: quorate range --prefix PREFIX"),
    ("", "write insert update hset", "to set a key: quorate put KEY VALUE"),
    ("", "mkdir", "there are no directories, but a key may have slashes: quorate put a/b VALUE"),
    ("", "exists", "for the answer as an exit code: quorate get KEY --exists"),
    ("", "dbsize count", "to count keys: quorate range --count"),
    ("", "setex", "for a key that expires: quorate put KEY VALUE --ttl 60s"),
    ("", "expire pexpire", "to make a key expire: quorate touch KEY --ttl 60s"),
    ("", "setnx mk", "to set only a new key: quorate cas KEY --expect-absent VALUE"),
    ("", "decr decrby incrby", "to add any amount: quorate incr KEY -1"),
    ("", "remove unlink", "for a key: quorate del KEY; for a node: quorate member remove ID"),
    ("", "flushall flushdb", "to remove all keys: quorate del --all"),
    ("", "rmdir clear", "to remove many keys: quorate del --prefix PREFIX"),
    ("", "multi mset", "for several writes at once: quorate txn --help"),
    ("", "subscribe psubscribe monitor", "to follow changes: quorate watch --prefix PREFIX"),
    ("", "unlock", "a lock is released when its command ends; to find it: quorate lock --list"),
    ("", "bgsave dump", "for a backup: quorate backup save FILE; for JSON lines: quorate export"),
    ("", "defrag", "there is nothing to defragment; to see what uses space: quorate du"),
    ("", "move-leader", "to choose the leader: quorate leader transfer --to ID"),
    ("", "user role acl login", "etcdctl manages etcd's users; for tokens: quorate token --help"),
    ("put", "ex px", "for a key that expires: quorate put KEY VALUE --ttl 60s"),
    ("put", "nx", "to set only a new key: quorate cas KEY --expect-absent VALUE"),
    ("lease", "timetolive ttl", "for the remaining time: quorate lease show ID"),
    ("member", "update", "to change an address: quorate member set ID --peer HOST:PORT"),
    ("auth", "enable", "to create the first token: quorate auth init --help"),
    ("auth", "disable", "to stop asking for tokens: quorate auth mode off"),
    ("config", "get show list", "for all settings: quorate config print"),
    ("config", "set edit validate", "edit config.toml, then run: quorate config check"),
    (
        "cluster, node",
        "status info health list nodes",
        "for the health of each node: quorate status",
    ),
    ("cluster, node", "stop down restart", "stop nodes with Ctrl-C or SIGTERM"),
    ("node, members", "add remove", "to change the members: quorate member --help"),
    ("snapshot, backup", "restore", "to restore a file: quorate restore FILE"),
    ("snapshot, backup", "status inspect", "to describe a file: quorate backup show FILE"),
];

/// Unknown flags, without their dashes.
const FLAGS: &[Habit] = &[
    ("del", "r rf recurse recursive", "to remove many keys: quorate del --prefix PREFIX"),
    ("watch", "r recurse recursive", "to watch many keys: quorate watch --prefix PREFIX"),
    ("watch", "rev revision", "to begin in the past: quorate watch KEY --from REVISION"),
    ("ls", "r recurse recursive", "keys of all levels are listed anyway: quorate ls PREFIX"),
    ("get", "print-value-only raw", "only the value is printed anyway: quorate get KEY"),
    ("get", "detailed", "for the key's revisions: quorate get KEY --meta"),
    ("put", "prev-kv", "to print the old value: quorate put KEY VALUE --previous"),
    ("put", "f", "to read the value from a file: quorate put KEY --file FILE"),
    ("get, range", "stale", "to read one node's local data: --consistency stale"),
    (
        "get, range",
        "prefix r recurse recursive",
        "for keys with a prefix: quorate range --prefix KEY",
    ),
    (
        "cluster, node",
        "p port host bind listen client peer data-dir dir n nodes size",
        "nodes, addresses and directories are set in config.toml; to write one: \
         quorate config init",
    ),
    (
        "cluster, node",
        "d daemon daemonize detach",
        "nodes run in the foreground: use a second terminal, or a service manager",
    ),
    (
        ANY,
        "listen-client-urls listen-peer-urls advertise-client-urls initial-cluster",
        "to start a node with etcd's flags: quorate etcd --help",
    ),
    (ANY, "peer-urls", "write: quorate member add ID --peer HOST:PORT --client HOST:PORT"),
    (ANY, "from-key", "for all keys starting at KEY: quorate range KEY"),
    (ANY, "keys-only keys scan pattern", "keys without values: quorate ls KEY"),
    (ANY, "count-only", "to count keys: quorate range --prefix PREFIX --count"),
    (
        ANY,
        "p port host addr address http-addr url server",
        "to choose the nodes: --endpoints HOST:PORT",
    ),
    (ANY, "c config-file", "to choose the configuration: --config FILE"),
    (ANY, "user password pass token", "this program logs in with a token: --token-file FILE"),
    (ANY, "cacert ca-file tls", "to use TLS: --ca FILE"),
    (
        ANY,
        "key client-key",
        "a key of the store needs no flag; for a certificate's key: --cert-key FILE",
    ),
    (ANY, "write-out format", "to choose the format: --output json"),
    (ANY, "command-timeout dial-timeout", "to wait longer: --timeout-ms 10000"),
];

/// How to write the commands whose arguments are often guessed wrong.
const FORMS: &[(&str, &str)] = &[
    (
        "put",
        "put quotes around a value with spaces, and -- before one that begins with a dash: \
         quorate put KEY -- -VALUE",
    ),
    (
        "append",
        "put quotes around a value with spaces, and -- before one that begins with a dash: \
         quorate append KEY -- -VALUE",
    ),
    ("cas", "put quotes around a value with spaces, and write: quorate cas KEY --expect OLD NEW"),
    ("get", "put quotes around a key with spaces; for several keys: quorate range --prefix PREFIX"),
    ("ls", "give one prefix, without a star: quorate ls PREFIX"),
    (
        "watch",
        "for many keys: quorate watch --prefix PREFIX; to run a command: \
         quorate watch KEY --exec COMMAND",
    ),
    ("lock", "the command goes after --: quorate lock NAME -- COMMAND"),
    ("elect", "the command goes after --: quorate elect NAME VALUE -- COMMAND"),
    ("node", "for a node of config.toml: quorate node --id ID; for another file: --config FILE"),
    ("cluster", "for the nodes of config.toml: quorate cluster; for another file: --config FILE"),
    ("status", "to choose the nodes: quorate status --endpoints HOST:PORT"),
    ("config check, config print, config init", "to name the file: --config FILE"),
    ("leader, leader transfer", "to choose the leader: quorate leader transfer --to ID"),
    (
        "snapshot, backup",
        "to save a file, as `etcdctl snapshot save` does: quorate backup save FILE",
    ),
];

/// The hint for a word that the command at `path` does not expect.
pub(super) fn word(path: &str, word: &str) -> Option<&'static str> {
    find(WORDS, path, word)
}

/// The hint for a flag that the command at `path` does not have.
pub(super) fn flag(path: &str, name: &str) -> Option<&'static str> {
    find(FLAGS, path, name)
}

/// How to write the command at `path`.
pub(super) fn form(path: &str) -> Option<&'static str> {
    FORMS.iter().find(|(commands, _)| has(commands, path)).map(|(_, hint)| *hint)
}

fn find(habits: &[Habit], path: &str, word: &str) -> Option<&'static str> {
    let found = habits
        .iter()
        .find(|(commands, words, _)| has(commands, path) && words.split(' ').any(|it| it == word));
    found.map(|(.., hint)| *hint)
}

fn has(commands: &str, path: &str) -> bool {
    commands == ANY || commands.split(", ").any(|command| command == path)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::args::Cli;

    #[test]
    fn every_advised_command_and_flag_is_accepted() {
        let mut parser = Cli::command();
        let hints = WORDS.iter().chain(FLAGS).map(|it| it.2).chain(FORMS.iter().map(|it| it.1));
        for part in hints.flat_map(|hint| hint.split("; ")) {
            let line = match part.rsplit_once(": ") {
                Some((_, line)) if line.starts_with("quorate ") => line.to_owned(),
                Some((_, flag)) if flag.starts_with("--") => format!("quorate get KEY {flag}"),
                _ => continue,
            };
            let line = line.replace("ID", "1").replace("REVISION", "1").replace("PORT", "1");
            if let Err(error) = parser.try_get_matches_from_mut(line.split(' ')) {
                assert!(!error.use_stderr(), "{line}: {error}");
            }
        }
    }
}
