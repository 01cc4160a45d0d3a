# A pod that counts through the chart's service, and the check of its answers.

# start_load ENDPOINT [TOKEN]: the pod prints each new value of the counter, or `failed` and the exit code.
start_load() {
    kubectl run load --image localhost/load:1 --restart Never --labels quorate-client=true --command -- sh -c "
        ${2:+echo $2 >/token; export QUORATE_TOKEN_FILE=/token}
        until [ -e /stop ]; do
            quorate --endpoints $1 --timeout-ms 60000 incr counter 2>/dev/null || echo failed \$?
            sleep 0.5
        done" >/dev/null
    kubectl wait --for=condition=Ready pod/load --timeout "${patience}s" >/dev/null
    load_goes_on
}

count_calls() { kubectl logs load | wc -l; }
has_more_calls_than() { (($(count_calls) > $1)); }
load_goes_on() { eventually has_more_calls_than $(($(count_calls) + 2)); }

# check_load: every call must have succeeded, and added exactly one.
check_load() {
    load_goes_on
    kubectl exec load -- sh -c ': >/stop'
    kubectl wait --for=jsonpath='{.status.phase}'=Succeeded pod/load --timeout "${patience}s" >/dev/null
    kubectl logs load >load.log
    kubectl delete pod load >/dev/null
    seq "$(wc -l <load.log)" | diff - load.log
    [ "$(quorate get counter)" = "$(tail -n 1 load.log)" ]
    say "  $(wc -l <load.log) increments, each executed once"
}
