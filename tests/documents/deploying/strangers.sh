# Checks what another machine gets without credentials, by every protocol. db1 to db3 run nodes.
source "$(dirname "$0")/machines.sh"
cp "$BINARY" "$SCRATCH/bin/quorate"
for n in 1 2 3; do machine $n; done
own_files admin
mkdir "$SCRATCH"/{plain,secure,old}

start() { ssh "db$1" "exec ${2:-quorate} --config $PWD/${3:-config.toml} node" >>"$SCRATCH/db$1.log" 2>&1 & pids[$1]=$!; }
stop() { kill "${pids[$1]}"; wait "${pids[$1]}" || true; }
wipe() { ssh "db$1" rm -rf /var/lib/quorate; }
stranger() { (cd / && quorate --timeout-ms 2000 --endpoints db1:7101 "${trust[@]}" "$@"); }
ask() { curl -sS --max-time 20 "${curl_trust[@]}" "${@:2}" "$scheme://db1:7101$1"; }

# refuses_grpc CALL: the first answer that curl shows is a refusal.
refuses_grpc() {
    local code
    for _ in {1..50}; do
        code=0
        ask "/etcdserverpb.$1" $http2 -i -H 'content-type: application/grpc' --data-binary "@$SCRATCH/empty" \
            >"$SCRATCH/grpc.log" || code=$?
        # A node may answer before the body arrives (RFC 9113 §8.1). curl 7.88 then shows nothing, with these codes.
        [[ $code =~ ^(52|92)$ && ! -s $SCRATCH/grpc.log ]] || break
    done
    [ $code = 0 ] && grep -aqE 'grpc-status: (3|7|14|16)' "$SCRATCH/grpc.log"
}

# gets_nothing TEXT: every way in is refused, and the commands' refusal has this text.
gets_nothing() {
    eventually ask /healthz -f
    prints "$1" stranger get greeting
    for command in "put greeting mine" "backup save -" "auth init" status members; do
        if stranger $command &>"$SCRATCH/stranger.log"; then echo "a stranger may $command"; return 1; fi
    done
    for version in --http1.1 $http2; do
        for path in /v1/kv/greeting /v1/kv /v1/status /v1/top /v1/events /v1/backup /metrics; do
            [[ $(ask $path $version -o /dev/null -w '%{http_code}') =~ ^(401|503)$ ]] || { echo "GET $path"; return 1; }
        done
        [[ $(ask /v1/kv/greeting $version -X PUT -d mine -o /dev/null -w '%{http_code}') =~ ^(401|503)$ ]]
        for path in kv/range cluster/member/list maintenance/status auth/status auth/enable; do
            prints '"error"' ask /v3/$path $version -d '{"key": "Z3JlZXRpbmc="}'
        done
    done
    printf '\0\0\0\0\0' >"$SCRATCH/empty"
    for call in Cluster/MemberList Maintenance/Status Maintenance/Snapshot Lease/LeaseLeases Watch/Watch; do
        refuses_grpc $call
    done
}

cd "$SCRATCH/plain"
scheme=http http2=--http2-prior-knowledge trust=() curl_trust=()
for n in 1 2 3; do
    printf '[[node]]\nid = %s\nclient = "db%s:7101"\npeer = "db%s:7201"\ndata_dir = "/var/lib/quorate"\n' $n $n $n
done >config.toml
printf '[cluster]\nname = "plain"\n' >>config.toml
cp config.toml ../old

echo "== peer addresses without TLS or a secret"
prints "act as a member" quorate config check
prints "act as a member" ssh db1 quorate --config "$PWD/config.toml" node

echo "== a secret, and no tokens"
(umask 077 && head -c 32 /dev/urandom | base64 >secret)
echo 'secret_file = "secret"' >>config.toml
prints "refuse programs on other machines" quorate config check
for n in 1 2 3; do start $n; done
on() { ssh "db$1" quorate --config "$PWD/config.toml" "${@:2}"; }
for n in 1 2 3; do eventually on $n put greeting hello; done
gets_nothing "quorate auth init"
prints cluster.open ask /v3/kv/range -d '{"key": "YQ=="}'
for path in members takeover; do [ "$(curl -s -o /dev/null -w '%{http_code}' db1:7201/v1/$path)" = 403 ]; done
eventually grep "refuses clients on other machines" "$SCRATCH/db1.log"

echo "== the advice works at a follower"
eventually on 1 leader transfer --to 1
eventually on 2 auth init --accept --out "$PWD/root.token"
gets_nothing "asks for a token"
eventually prints hello stranger --token-file "$PWD/root.token" get greeting
eventually on 1 --token-file "$PWD/root.token" auth mode off

echo "== one setting opens it"
echo "open = true" >>config.toml
for n in 1 2 3; do stop $n; start $n; done
eventually prints hello stranger get greeting
eventually prints "the cluster is open at n1, n2, n3: any machine that reaches a client" quorate doctor
for n in 1 2 3; do stop $n; wipe $n; done

echo "== config init has no open moment"
cd "$SCRATCH/secure"
scheme=https http2=--http2 trust=(--ca "$PWD/certs/ca.pem") curl_trust=(--cacert "$PWD/certs/ca.pem")
quorate config init --nodes db1,db2,db3
start 1 quorate db1/config.toml
eventually ask /healthz -f
for path in /v1/status /metrics; do [ "$(ask $path -o /dev/null -w '%{http_code}')" = 503 ]; done
if stranger status &>"$SCRATCH/stranger.log" || grep -w n1 "$SCRATCH/stranger.log"; then false; fi
for n in 2 3; do start $n quorate db$n/config.toml; done
quorate --timeout-ms 60000 put greeting hello
gets_nothing "asks for a token"
if curl -sk https://db1:7201/v1/members; then false; fi

echo "== a restore without tokens"
cp admin.token leaked.token
quorate token rotate admin --overlap 0 --out new.token && mv new.token admin.token
prints "an earlier admin token" quorate doctor
quorate config sync
quorate backup save all.backup
for n in 1 2 3; do stop $n; wipe $n; done
for n in 1 2 3; do ssh db$n quorate --config "$PWD/db$n/config.toml" restore --without-tokens "$PWD/all.backup"; done
for n in 1 2 3; do start $n quorate db$n/config.toml; done
eventually prints hello quorate get greeting
prints "not known here" quorate --token-file leaked.token get greeting
gets_nothing "asks for a token"
for n in 1 2 3; do stop $n; wipe $n; done

echo "== an open cluster of the release"
cd "$SCRATCH/old"
scheme=http trust=()
cp ../plain/secret .
printf 'secret_file = "secret"\nopen = true\n' >>config.toml
for n in 1 2 3; do start $n "$RELEASED"; done
quorate --timeout-ms 60000 put greeting hello
prints "the cluster is open at n1, n2, n3" quorate doctor
for n in 1 2 3; do
    quorate status --safe-to-stop $n --wait 1m
    stop $n
    start $n quorate
done
eventually prints hello stranger get greeting
