# Builds machines on a private network. Each has its own name, address and system directories.
set -eEuo pipefail
exec 2>&1
[ $$ = 1 ] || { echo "run this through: cargo test --test nodes documents::deploying -- --ignored"; exit 2; }
here=$(dirname "$(realpath "$0")")
trap 'echo "FAILED: $BASH_COMMAND"; tail -n 25 "$SCRATCH"/*.log' ERR
mount -t tmpfs scratch "$SCRATCH"
cp -r "$here/bin" "$SCRATCH/bin"
PATH=$SCRATCH/bin:$PATH
ip link set lo up
ip link add name lan type bridge
ip address add 10.0.0.100/24 dev lan
ip link set lan up

# own_files NAME: keeps this machine's changes away from the real system.
own_files() {
    for dir in /etc /usr /var/lib /var/log /var/cache /srv; do
        local layer=$SCRATCH/$1$dir
        mkdir -p "$layer"/{upper,work}
        mount -t overlay overlay -o "lowerdir=$dir,upperdir=$layer/upper,workdir=$layer/work" "$dir"
    done
    mount -t tmpfs run /run
    rm -rf /etc/quorate /var/lib/quorate /srv/quorate /etc/hosts
    # Indexing the manual pages would take seconds on each machine.
    rm -f /var/lib/dpkg/triggers/File
    mkdir -p /etc/cron.daily
    echo "127.0.0.1 localhost" >/etc/hosts
    for n in 1 2 3 4 5; do echo "10.0.0.$n db$n" >>/etc/hosts; done
    hostname "$1"
}
export -f own_files

# eventually COMMAND..: waits until the command succeeds.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >"$SCRATCH/waiting.log" 2>&1; do
        [ $SECONDS -lt $deadline ] || { echo "never true: $*"; return 1; }
        sleep 0.1
    done
}

# prints TEXT COMMAND..: checks the command's output, whatever its exit code.
prints() {
    local output
    output=$("${@:2}" 2>&1 || true)
    [[ $output == *"$1"* ]] || { echo "${*:2}: expected \"$1\" in: $output"; return 1; }
}

# voters_up N: waits for N voters and their leader. Without a leader, status counts the voters but omits "may lose".
voters_up() { eventually prints "$1 of $1 voters up, may lose" quorate status; }

# machine N: boots dbN at 10.0.0.N.
machine() {
    unshare -nmu bash -ec 'own_files $0; echo $$ >"$SCRATCH/$0/pid"; exec sleep infinity' "db$1" &
    eventually test -s "$SCRATCH/db$1/pid"
    ip link add name "to$1" type veth peer name eth0 netns $!
    ip link set "to$1" master lan up
    ssh "db$1" "ip link set lo up && ip address add 10.0.0.$1/24 dev eth0 && ip link set eth0 up"
}
