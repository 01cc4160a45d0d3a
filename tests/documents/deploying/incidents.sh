# Follows the pages on incidents, upgrades and the CA in the cluster of docs/deploying.md, which has TLS, tokens and a
# service user. Every `sh` and `console` block of those pages must run. Damaged memory, stuck threads and full disks are
# not caused here, so their pages' commands run on healthy nodes.
source "$(dirname "$0")/machines.sh"
project=$here/../../..
mkdir "$SCRATCH"/{clone,blocks,followed}
cp -r "$project"/{packaging,docs,LICENSE,CHANGELOG.md,config.toml} "$SCRATCH/clone"
cd "$SCRATCH/clone"

# extract page|section FILE..: writes the commands of each block to a file. Its name is that of the page, or the anchor
# of the section, and the block's number there, such as `a-full-disk.2`.
extract() {
    awk -v by="$1" '
        FNR == 1 { name = FILENAME; sub(/.*\//, "", name); sub(/\.md$/, "", name); count = 0 }
        by == "section" && !kind && /^## / { name = tolower(substr($0, 4)); gsub(/ /, "-", name); count = 0 }
        /^ *```/ { kind = kind ? "" : $1; indent = index($0, "`"); count += kind ~ /sh|console/; next }
        { file = ENVIRON["SCRATCH"] "/blocks/" name "." count }
        kind == "```sh" { print substr($0, indent) > file }
        kind == "```console" && $1 == "$" { print substr($0, indent + 2) > file }' "${@:2}"
}
extract section docs/incidents/*.md
extract page docs/troubleshooting.md docs/upgrading.md docs/operate/tls.md
ls "$SCRATCH/blocks" >"$SCRATCH/required"
extract page docs/deploying.md
extract section docs/operate/members.md docs/backups/{continuous,restore}.md
for n in 1 2 3; do machine $n; done
own_files admin

# follow NAME [NUMBER..]: runs these blocks of the page or section, or all.
follow() {
    local name=$1 number numbers=("${@:2}")
    [ $# -gt 1 ] || numbers=($(seq "$(ls "$SCRATCH/blocks/$name".* | wc -l)"))
    for number in "${numbers[@]}"; do
        echo "== $name.$number (at $SECONDS s)"
        touch "$SCRATCH/followed/$name.$number"
        source "$SCRATCH/blocks/$name.$number"
    done
}

# shows TEXT NAME NUMBER: waits until the block prints the text, whatever its exit code.
shows() {
    eventually prints "$1" follow "$2" "$3"
}

# instead NAME NUMBER EXAMPLE VALUE: puts this cluster's value in place of the page's example.
instead() {
    grep -qF "$3" "$SCRATCH/blocks/$1.$2"
    sed -i "s|$3|$4|" "$SCRATCH/blocks/$1.$2"
}

has_key() { eventually prints "$3" quorate --endpoints "$1:7101" get --consistency stale "$2"; }
is_archived() { eventually prints "\"$1\"" ssh db1 quorate export --from /mnt/backups/prod; }
lead_from() { eventually quorate leader transfer --to "$1"; }

deploy() {
    follow deploying
    voters_up 3
    ssh db1 mount -t tmpfs archive /mnt
    echo 'QUORATE_ARCHIVE_ARGS="--within 500ms"' | ssh db1 'cat >>/etc/default/quorate'
    follow start-the-archiver-as-a-service 1 2
    is_archived greeting
}

look_at_a_healthy_cluster() {
    shows "3 of 3 voters up" troubleshooting 1
    follow troubleshooting 2 3
    shows "3 of 3 voters up" a-full-disk 1
    follow a-full-disk 2
    instead a-full-disk 3 REVISION 1
    follow a-full-disk 3
    follow out-of-space
    shows "p99 is" slow-requests 1
    follow slow-requests 2 | cat
    follow a-wrong-state 3
    grep -q greeting db3.jsonl
    ssh db2 'cat >/var/lib/quorate/state.wrong-7.backup' <db2.backup
    follow a-wrong-state 1 2
    grep -q greeting wrong.jsonl
}

break_a_lock() {
    quorate lock nightly -- sleep 600 &
    local holder=$! row
    shows holds a-stuck-lock 1
    row=$(quorate lock --list | grep holds)
    instead a-stuck-lock 2 8583216534421279 "$(grep -oE '[0-9]+ \([0-9a-f]{16}' <<<"$row" | cut -d ' ' -f 1)"
    instead slow-requests 3 n2/10.0.0.7:41234 "$(grep -oE 'n[0-9]/[0-9.:]+' <<<"$row")"
    follow slow-requests 3
    follow a-stuck-lock 2
    prints "no lock or election is held" quorate lock --list
    wait $holder || true
}

lose_the_admin_token() {
    rm admin.token
    follow a-lost-admin-token
    ssh db3 cat /etc/quorate/admin.token.sha256 | grep "$(tr -d '\n' <admin.token | sha256sum | cut -c 1-64)"
    quorate put greeting hello
}

rotate_the_ca_and_upgrade() {
    follow tls 3 4 1 2 5
    [ "$(grep -c BEGIN certs/ca.pem)" = 1 ]
    voters_up 3
    follow upgrading 1 2 3
    voters_up 3
    follow upgrading 4 5
    quorate put rotated yes
    is_archived rotated
}

lose_the_majority_for_a_while() {
    has_key db1 app/colour blue
    for host in db2 db3; do ssh $host systemctl kill -s KILL quorate; done
    shows "no node leads" a-lost-majority 1
    follow a-lost-majority 3
    shows "inactive" a-node-does-not-start 1
    follow a-node-does-not-start 2 3
    follow a-lost-majority 2
    ssh db3 systemctl start quorate
    voters_up 3
    follow a-node-hangs
    voters_up 3
}

start_on_an_old_copy() {
    lead_from 1
    ssh db3 'systemctl stop quorate && cp -a /var/lib/quorate /srv/older && systemctl start quorate'
    quorate put newer yes
    has_key db3 newer yes
    ssh db3 'systemctl stop quorate && mv /var/lib/quorate /srv/newer && mv /srv/older /var/lib/quorate'
    ssh db3 systemctl start quorate
    shows "went back" a-log-that-went-back 1
    follow a-log-that-went-back 2
    ssh db3 'rm -r /var/lib/quorate && mv /srv/newer /var/lib/quorate && systemctl start quorate'
    voters_up 3
}

restore_one_node_alone() {
    quorate backup save split.backup
    ssh db3 'systemctl stop quorate && find /var/lib/quorate -mindepth 1 -delete'
    ssh db3 'cd /etc/quorate && runuser -u quorate -- quorate restore - && systemctl start quorate' <split.backup
    eventually prints "TWO CLUSTERS" quorate doctor
    follow two-clusters 1 2
    grep -q rotated other.jsonl
    # The node's machine has no token of its own.
    ssh db3 quorate recover --from /var/lib/quorate --out other.backup
    follow two-clusters 3 4
    voters_up 3
}

lose_one_directory() {
    ssh db2 rm -r /var/lib/quorate
    shows "n2 cannot use its data directory" a-lost-data-directory 1
    eventually quorate status
    follow replace-a-member
    voters_up 3
}

# The services of two nodes start them again, empty. Only node 3 has the last write, and only in its memory.
lose_all_directories() {
    /etc/cron.daily/quorate-backup
    quorate put greeting rescued
    has_key db3 greeting rescued
    for host in db1 db2; do ssh $host systemctl kill -s KILL quorate; done
    for host in db1 db2 db3; do ssh $host rm -r /var/lib/quorate; done
    for host in db1 db2; do ssh $host systemctl start quorate; done
    shows "n3 cannot use its data directory" a-lost-data-directory 1
    follow a-lost-data-directory 2 3
    follow restore-a-backup-file 2 3 4 5 6
    [ "$(quorate get greeting)" = rescued ]
    quorate put restored yes
    is_archived restored
}

deploy
look_at_a_healthy_cluster
break_a_lock
lose_the_admin_token
rotate_the_ca_and_upgrade
lose_the_majority_for_a_while
start_on_an_old_copy
restore_one_node_alone
lose_one_directory
lose_all_directories

diff "$SCRATCH/required" <(ls "$SCRATCH/followed" | grep -Fxf "$SCRATCH/required")
echo "all pages were followed in $SECONDS s"
