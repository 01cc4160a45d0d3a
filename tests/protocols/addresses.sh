# Usage: addresses.sh BINARY CASE, as process 1 of new namespaces for the network, mounts and processes.
set -euo pipefail
quorate=$1
without_ipv6=$(dirname "$(realpath "$0")")/../harness/without-ipv6
mount -t tmpfs none /run
cd /run
trap '[ $? = 0 ] || { echo "failed: $BASH_COMMAND"; tail -n 20 node.log; } >&2' EXIT

ip link set lo up
ip address add 192.0.2.1/32 dev lo
ip address add 2001:db8::1/128 dev lo nodad
# This machine does not have 192.0.2.9.
cat >hosts <<HOSTS
127.0.0.1 localhost
::1 localhost
192.0.2.9 both
192.0.2.1 both
2001:db8::1 both six
HOSTS
echo 'multi on' >host.conf
for file in hosts host.conf; do [ ! -e /etc/$file ] || mount --bind $file /etc/$file; done

eventually() { for _ in {1..300}; do "$@" && return || sleep 0.1; done; echo "never true: $*" >&2; false; }
logged() { grep -qF "$1" node.log; }
start() {
    : >node.log
    "$@" 2>>node.log &
    node=$!
    eventually logged 'serves clients at'
}
stop() { kill -KILL $node && ! wait $node 2>/dev/null; }

# serves PORTS HOST..: the node answers at these ports of these hosts, and at no other host.
serves() {
    for port in $1; do
        local found=()
        for host in 127.0.0.1 192.0.2.1 '[::1]' '[2001:db8::1]'; do
            if curl -gs --noproxy '*' -o /dev/null "http://$host:$port/healthz"; then found+=("$host"); fi
        done
        [ "${found[*]}" = "${*:2}" ] || { echo "port $port answers at: ${found[*]}" >&2; return 1; }
    done
}
ipv4=(127.0.0.1 192.0.2.1)
all=("${ipv4[@]}" '[::1]' '[2001:db8::1]')

head -c 32 /dev/urandom | base64 | install -m 600 /dev/stdin peer.secret
# configure HOST ADVERTISED [MORE]
configure() {
    rm -rf data
    cat >config.toml <<CONFIG
cluster.name = "addresses"
cluster.secret_file = "peer.secret"
storage.allow_tmpfs = true
${3:-}
[[node]]
id = 1
client = "$1:7101"
peer = "$1:7201"
client_advertise = "$2:7101"
peer_advertise = "$2:7201"
data_dir = "data"
insecure_listen = true
CONFIG
}
native=("$quorate" node --id 1)

# flags HOST ADVERTISED
flags() {
    etcd=("$quorate" etcd --listen-client-urls "http://$1:2379" --advertise-client-urls "http://$2:2379"
        --listen-peer-urls "http://$1:2380" --initial-advertise-peer-urls "http://$2:2380"
        --listen-metrics-urls "http://$1:2381")
}

names() {
    configure both both 'listen.clients = ["localhost:7102"]'
    start "${native[@]}"
    serves '7101 7201' 192.0.2.1 '[2001:db8::1]'
    serves 7102 127.0.0.1 '[::1]'
    stop
    start "$without_ipv6" "${native[@]}"
    serves '7101 7201' 192.0.2.1
    stop

    # One of a name's addresses is listed again, after the name and before it.
    configure localhost localhost 'listen.clients = ["127.0.0.1:7101", "192.0.2.1:7102", "both:7102"]'
    start "${native[@]}"
    serves 7101 127.0.0.1 '[::1]'
    serves 7102 192.0.2.1 '[2001:db8::1]'
}

wildcards() {
    configure 0.0.0.0 both
    start "${native[@]}"
    serves '7101 7201' "${ipv4[@]}"
    if logged 'only to IPv6'; then false; fi
    stop
    configure 0.0.0.0 six
    start "${native[@]}"
    serves '7101 7201' "${ipv4[@]}"
    logged 'Write client = "[::]:7101"'
    stop

    configure '[::]' both 'metrics.address = "[::]:7301"'
    start "$without_ipv6" "${native[@]}"
    serves '7101 7201 7301' "${ipv4[@]}"
    stop
    start "${native[@]}"
    serves '7101 7201 7301' "${all[@]}"
    "$quorate" --endpoints 192.0.2.1:7101 auth init >/dev/null
    eventually grep -q 'audit:.*[ =]192\.0\.2\.1' node.log
    if logged ::ffff:; then false; fi
}

etcds_wildcard() {
    ports='2379 2380 2381'
    flags 0.0.0.0 both
    start "$without_ipv6" "${etcd[@]}"
    serves "$ports" "${ipv4[@]}"
    stop
    for only in 0 1 1 0; do
        echo $only >/proc/sys/net/ipv6/bindv6only
        start "${etcd[@]}"
        serves "$ports" "${all[@]}"
        stop
    done
    echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6
    start "${etcd[@]}"
    serves "$ports" "${ipv4[@]}"
    "$quorate" --config default.etcd put key value
}

upgrade() {
    ports='2379 2380 2381'
    flags 0.0.0.0 both
    # A saved configuration in which the wildcard leaves out IPv6.
    start "$quorate" etcd --listen-client-urls 'http://0.0.0.0:2379,http://[::1]:2379' \
        --listen-peer-urls 'http://0.0.0.0:2380,http://[::1]:2380' --initial-advertise-peer-urls http://both:2380 \
        --listen-metrics-urls 'http://0.0.0.0:2381,http://[::1]:2381' --advertise-client-urls http://both:2379
    stop
    for _ in first second; do
        start "${etcd[@]}"
        serves "$ports" "${ipv4[@]}" '[::1]'
        logged 'To open it, write http://[::]:2379'
        stop
    done
    start "$without_ipv6" "${etcd[@]}"
    serves "$ports" "${ipv4[@]}"
    stop

    # Nobody could reach this member by its name.
    flags 0.0.0.0 six
    start "${etcd[@]}"
    serves "$ports" "${all[@]}"
}

"$2"
