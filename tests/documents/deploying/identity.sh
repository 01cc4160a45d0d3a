# Checks which configuration and which node a machine picks.
source "$(dirname "$0")/machines.sh"
cp "$BINARY" "$SCRATCH/bin/quorate"
own_files admin
mkdir /etc/quorate
cd "$SCRATCH"

configure() {
    rm -rf /etc/quorate/*
    quorate --config /etc/quorate/config.toml config init --nodes "$1"
    rm -r /etc/quorate/certs
    # With wildcard addresses, a node does not wait for the address of its name.
    sed -i -E 's/^(client|peer) = (.*(:[0-9]+)")/\1 = "0.0.0.0\3"\n\1_advertise = \2/' /etc/quorate/config.toml
}

# picks ID NAME: without certificates a node stops early, with a message that has its id.
picks() {
    hostname "$2"
    prints "certs node $1" quorate node "${@:3}"
}

configure db1,db10,db3
picks 1 db1
picks 2 DB10.example.test
QUORATE_NODE_ID=3 picks 3 db1
QUORATE_NODE_ID=3 picks 2 db1 --id 2
configure pod-0.quorate.test,pod-1.quorate.test.,pod-2.quorate.test
picks 2 pod-1
configure db.east.test,db.west.test,db.north.test
picks 2 db.west.test
configure 10.0.0.1,fd00::2,10.0.0.100
picks 3 unrelated

configure 10.0.0.1,10.0.0.2,10.0.0.3
quorate node >late.log 2>&1 &
eventually grep QUORATE_NODE_ID late.log
ip address add 10.0.0.2/24 dev lan
eventually grep "certs node 2" late.log
ip address add 10.0.0.3/24 dev lan
prints "more than one node" quorate node
[ ! -e /var/lib/quorate ]

mkdir other single
quorate --config other/plain.toml config init --nodes db1,db2,db3
prints "several machines" quorate --config other/plain.toml cluster
prints "/etc/quorate/config.toml is fine" quorate config check
mkdir quorate-data
prints "built-in configuration is fine" quorate config check
mkdir here && cd here
quorate config init --name here --nodes own,db2,db3
prints "cluster here" quorate config check
QUORATE_CONFIG= prints "QUORATE_CONFIG is empty" quorate config check
QUORATE_CONFIG=/etc/quorate/config.toml prints "cluster quorate" quorate config check

rm -r certs
echo "127.0.1.1 own" >>/etc/hosts
prints "resolves to a loopback address" quorate node --id 1
sed -i 's/db2:7/DB3.:8/' config.toml
prints "data_dir /var/lib/quorate appears twice" quorate config check

# A restore that was run as root leaves such a directory.
cd ../single
quorate config init --nodes 127.0.0.1
chown -R 65534 .
install -d -m 700 /var/lib/quorate
prints "belongs to user 0" setpriv --reuid 65534 quorate node
