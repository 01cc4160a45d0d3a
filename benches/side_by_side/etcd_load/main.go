// Generates load with etcd's Go client, as etcd's own tool does: goroutines in a closed loop share a
// set of connections. Prints one JSON object. A failed call ends the program.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"sort"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"

	"quorate"
)

var (
	operation   = flag.String("operation", "put", "put, get, txn, list, lock or watch")
	endpoint    = flag.String("endpoints", "127.0.0.1:2379", "the address of a node")
	connections = flag.Int("clients", 1, "connections")
	outstanding = flag.Int("outstanding", 1, "calls under way, over all connections")
	valueBytes  = flag.Int("value-bytes", 256, "bytes of a value")
	keys        = flag.Int("keys", 10000, "keys, of 8 bytes; for `list`, those that it must find")
	prefix      = flag.String("prefix", "", "what `list` reads")
	watchers    = flag.Int("watchers", 1, "watchers of `watch`")
	seconds     = flag.Float64("seconds", 5, "how long to measure")
	useModule   = flag.Bool("module", false, "add the dial options of Quorate's module")
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{*endpoint}, DialTimeout: 5 * time.Second}
	if *useModule {
		config.DialOptions = append(config.DialOptions, quorate.ExactlyOnce(), quorate.StreamFailover())
	}
	client, err := clientv3.New(config)
	check(err)
	return client
}

func cpuSeconds() float64 {
	var use syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &use))
	return time.Duration(use.Utime.Nano() + use.Stime.Nano()).Seconds()
}

// inParallel runs work once for each number below count, and waits for all.
func inParallel(count int, work func(int)) {
	var group sync.WaitGroup
	for i := 0; i < count; i++ {
		group.Add(1)
		go func(i int) {
			defer group.Done()
			work(i)
		}(i)
	}
	group.Wait()
}

// repeat runs each call in a loop of its own. It returns the units of work, and the sorted latencies.
func repeat(calls []call, until time.Time) (units int, millis []float64) {
	var lock sync.Mutex
	inParallel(len(calls), func(i int) {
		var own []float64
		done := 0
		for sent := time.Now(); sent.Before(until); sent = time.Now() {
			done += calls[i]()
			own = append(own, time.Since(sent).Seconds()*1e3)
		}
		lock.Lock()
		defer lock.Unlock()
		units += done
		millis = append(millis, own...)
	})
	sort.Float64s(millis)
	return units, millis
}

func main() {
	flag.Parse()
	prepare, isKnown := operations[*operation]
	if !isKnown {
		log.Fatal("there is no operation ", *operation)
	}
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		clients[i] = connect()
	}
	if *operation == "get" {
		fill(clients[0])
	}
	calls := make([]call, *outstanding)
	for i := range calls {
		calls[i] = prepare(clients[i%len(clients)])
	}

	cpu := cpuSeconds()
	units, millis := repeat(calls, time.Now().Add(time.Duration(*seconds*float64(time.Second))))
	cpu = cpuSeconds() - cpu
	// These fields are those of `quorate bench --json`.
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"completed": units, "failed": 0, "seconds": *seconds, "per_second": float64(units) / *seconds,
		"latency_ms": map[string]float64{"p99": millis[len(millis)*99/100]},
		"generator":  map[string]float64{"cpu_seconds": cpu},
	}))
}
