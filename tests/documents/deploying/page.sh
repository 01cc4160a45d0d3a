# Follows docs/deploying.md and the pages on members and backups section by section, with the failures that the
# sections are meant for. Blocks marked `console` are for one machine, and tests/documents/mod.rs runs them.
source "$(dirname "$0")/machines.sh"
project=$here/../../..
mkdir "$SCRATCH"/{clone,sections,followed}
cp -r "$project"/{packaging,docs,LICENSE,CHANGELOG.md,config.toml} "$SCRATCH/clone"
cd "$SCRATCH/clone"
# Writes the `sh` blocks of each section to a file named after its heading. Three sections are left out. The stand-in
# for systemd has no unit for the archiver, which packaging/debian/test-steps starts instead. tests/backup restores
# archives, and tests/cli/first_steps.rs restores the built-in cluster.
awk '/^ *```/ { inside = !inside; wanted = $1 == "```sh"; indent = index($0, "`"); next }
     !inside && /^## / { name = substr($0, 4) }
     name ~ /^(Start the archiver as a service|Restore from an archive|Restore the built-in cluster)$/ { next }
     inside && wanted { print substr($0, indent) > (ENVIRON["SCRATCH"] "/sections/" name) }' \
    docs/deploying.md docs/operate/members.md docs/backups/{continuous,restore,recover}.md
for n in 1 2 3 4 5; do machine $n; done
own_files admin

follow() {
    echo "== $1 (at $SECONDS s)"
    source "$SCRATCH/sections/$1"
    touch "$SCRATCH/followed/$1"
}

lose_disk() { ssh "$1" 'systemctl kill -s KILL quorate && find /var/lib/quorate -mindepth 1 -delete'; }
certificate_of() { curl -fsS -o /dev/null -w '%{certs}' --cacert certs/ca.pem "https://$1:7101/healthz"; }

# Every increment must succeed and return the next number, so a lost or doubled write ends the load.
load() {
    local count=0
    until [ -e "$SCRATCH/stop" ]; do
        count=$((count + 1))
        [ "$(quorate --timeout-ms 60000 --token-file app.token incr app/count)" = $count ]
        sleep 0.05
    done
    echo $count >"$SCRATCH/count"
}

follow Machines
follow "Start the cluster"
[ "$(wc -l <"$SCRATCH/sections/Start the cluster")" -le 5 ]
voters_up 3
follow Tokens
prints token ssh db1 quorate get greeting
prints quorate_raft_has_leader \
    curl -s --cacert certs/ca.pem -H "Authorization: Bearer $(cat prometheus.token)" https://db1:7101/metrics
prints permission_denied quorate --json --token-file prometheus.token get greeting
[ "$(ssh db1 'cd /etc/quorate/certs && echo *')" = "ca.pem node-1" ]
[ "$(ssh db1 'ls -A /etc/quorate' | xargs)" = "admin.token.sha256 certs config.toml join.token peer.secret" ]
prints "nothing is wrong" quorate doctor
# Any user of a node's machine can run commands there, but cannot read its secrets.
ssh db1 'umask 022; cat >/run/app.token' <app.token
prints blue ssh db1 runuser -u nobody -- quorate --token-file /run/app.token get app/colour
prints denied ssh db1 runuser -u nobody -- cat /etc/quorate/peer.secret

# Another cluster's folder does not replace this one's keys.
mkdir "$SCRATCH/other"
(cd "$SCRATCH/other" && quorate config init --nodes db1,db2,db3 --name prod &&
    prints "keys of another cluster" quorate config push)
ssh db1 cat /etc/quorate/peer.secret | cmp - peer.secret

# doctor notices that an empty node could not join, and its advice works.
quorate token revoke join
advice=$(quorate doctor | grep "refuses join.token")
eval "${advice#*and run: }"
prints "nothing is wrong" quorate doctor

load &
loader=$!
follow "Change a setting"
voters_up 3
for host in db1 db2 db3; do [ "$(grep -c 'recovered in' "$SCRATCH/$host.log")" = 2 ]; done
follow Backup
[ -z "$(env -i PATH=/usr/bin:/bin /etc/cron.daily/quorate-backup 2>&1)" ]
# The archiver does not end, so it runs beside the changes of members. tests/backup has the restores.
sed -i "s|/mnt/backups/prod|$SCRATCH/archive|" "$SCRATCH"/sections/*archive*
sed -i 's/$/ \& archiver=$!/' "$SCRATCH/sections/Start the archiver without systemd"
sed -i 's/^/eventually /' "$SCRATCH/sections/Check that the archive works"
follow "Start the archiver without systemd"
follow "Check that the archive works"
follow "Add a member"
voters_up 4
follow "Remove a member"
prints "3 nodes" quorate config check

# The service manager restarts the node before the operator arrives.
lose_disk db2
ssh db2 systemctl start quorate
eventually prints "member replace" quorate doctor
follow "Replace a member"
voters_up 3

follow "Renew the certificates"
for n in 1 2 3; do eventually prints "$(cat certs/node-$n/client.pem)" certificate_of db$n; done

# A new IP address under the same name needs only a restart.
ssh db1 'ip address flush dev eth0 && ip address add 10.0.0.11/24 dev eth0'
new_address="sed -i 's/^10.0.0.1 /10.0.0.11 /' /etc/hosts"
eval "$new_address"
for n in 1 2 3 5; do ssh db$n "$new_address"; done
ssh db1 systemctl restart quorate
voters_up 3

follow "Move a member"
voters_up 3
prints db5:7201 quorate members
touch "$SCRATCH/stop"
wait $loader
count=$(cat "$SCRATCH/count")
eventually prints "\"value\":\"$count\"" quorate export --from "$SCRATCH/archive" app/count
kill $archiver
wait $archiver
quorate backup forget

# Node 3 is now on db5, so a reader would use that name.
sed -i s/db3/db5/g "$SCRATCH/sections/Restore a backup file"
/etc/cron.daily/quorate-backup
quorate put greeting later
follow "Restore a backup file"
[ "$(quorate get greeting)" = hello ]

quorate put greeting rescued
eventually prints rescued quorate --endpoints db1:7101 get --consistency stale greeting
lose_disk db2
lose_disk db5
eventually prints "quorate recover" quorate doctor
follow "Make a backup from the disk"
follow "Restore a backup file"
[ "$(quorate get greeting)" = rescued ]
[ "$(quorate --token-file app.token get app/count)" = "$count" ]

# Nodes that have all lost their disks form an empty cluster, and doctor gives it no all-clear.
for host in db1 db2 db5; do lose_disk $host; done
for host in db1 db2 db5; do ssh $host systemctl start quorate; done
eventually quorate doctor
grep "may have started on empty disks" "$SCRATCH/waiting.log"

diff <(ls "$SCRATCH/sections") <(ls "$SCRATCH/followed")
echo "$count writes were checked in $SECONDS s"
