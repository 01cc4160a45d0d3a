// Package tests runs the dial option in etcd's client against real nodes; see .ci/go.
package tests

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// patience bounds every wait. Only a failing test uses it up.
const patience = 90 * time.Second

var hosts atomic.Int32

// newHost returns a loopback address of its own, so that no other program takes a killed node's port.
func newHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+os.Getpid()/250%250, os.Getpid()%250, hosts.Add(1))
}

// A cluster is local nodes in a temporary folder, numbered from 0.
type cluster struct {
	t         *testing.T
	folder    string
	endpoints []string
	nodes     []*exec.Cmd
}

func program(t *testing.T, variable string) string {
	path := os.Getenv(variable)
	if path == "" {
		t.Fatalf("set %s, as .ci/go does", variable)
	}
	return path
}

func current(t *testing.T) string { return program(t, "QUORATE_BINARY") }

// prepare writes the configuration. The text in more is appended to its table `storage`.
func prepare(t *testing.T, size int, more string) *cluster {
	c := &cluster{t: t, folder: t.TempDir(), nodes: make([]*exec.Cmd, size)}
	host := newHost()
	config := "[cluster]\nname = \"test\"\n[storage]\npreallocate_bytes = 1_048_576\n" + more
	for id := 1; id <= size; id++ {
		c.endpoints = append(c.endpoints, fmt.Sprintf("%s:%d", host, 17100+id))
		config += fmt.Sprintf("[[node]]\nid = %d\nclient = %q\npeer = \"%s:%d\"\ndata_dir = \"n%[1]d\"\n",
			id, c.endpoints[id-1], host, 17200+id)
	}
	check(t, os.WriteFile(filepath.Join(c.folder, "config.toml"), []byte(config), 0o600))
	return c
}

func start(t *testing.T, size int, more string) *cluster {
	c := prepare(t, size, more)
	for node := range c.nodes {
		c.start(node, current(t))
	}
	c.leader()
	return c
}

// startEtcd starts a real etcd of one member.
func startEtcd(t *testing.T) *cluster {
	host := newHost()
	c := &cluster{t, t.TempDir(), []string{host + ":17101"}, make([]*exec.Cmd, 1)}
	client := "http://" + c.endpoints[0]
	peer := "http://" + host + ":17201"
	c.spawn(0, "etcd", "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", "default="+peer)
	until(t, "etcd is healthy", func() bool { return c.ask(0, "GET", "/health", new(any)) })
	return c
}

func (c *cluster) start(node int, binary string) {
	c.spawn(node, binary, "node", "--with-parent", "--id", fmt.Sprint(node+1))
}

func (c *cluster) spawn(node int, binary string, arguments ...string) {
	var log strings.Builder
	command := exec.Command(binary, arguments...)
	command.Dir = c.folder
	command.Stderr = &log
	check(c.t, command.Start())
	c.nodes[node] = command
	c.t.Cleanup(func() {
		stop(command)
		if c.t.Failed() {
			c.t.Logf("node %d:\n%s", node, log.String())
		}
	})
}

// stop ignores errors, because the process may have been stopped already.
func stop(command *exec.Cmd) {
	_ = command.Process.Kill()
	_ = command.Wait()
}

func (c *cluster) kill(node int) { stop(c.nodes[node]) }
func (c *cluster) thaw(node int) { check(c.t, c.nodes[node].Process.Signal(syscall.SIGCONT)) }

// freeze returns once the node has stopped. It runs on until one of its threads handles the signal.
func (c *cluster) freeze(node int) {
	process := c.nodes[node].Process
	check(c.t, process.Signal(syscall.SIGSTOP))
	var err error = syscall.EINTR
	for err == syscall.EINTR {
		_, err = syscall.Wait4(process.Pid, nil, syscall.WUNTRACED, nil)
	}
	check(c.t, err)
}

// quorate runs a command, and returns its output.
func (c *cluster) quorate(arguments ...string) string {
	command := exec.Command(current(c.t), append([]string{"--timeout-ms", "60000"}, arguments...)...)
	command.Dir = c.folder
	output, err := command.Output()
	if failure, hasRun := err.(*exec.ExitError); hasRun {
		c.t.Fatalf("quorate %v: %s", arguments, failure.Stderr)
	}
	check(c.t, err)
	return strings.TrimSpace(string(output))
}

// ask makes an HTTP request, and returns whether it has succeeded.
func (c *cluster) ask(node int, method, path string, answer any) bool {
	request, err := http.NewRequest(method, "http://"+c.endpoints[node]+path, nil)
	check(c.t, err)
	response, err := (&http.Client{Timeout: 10 * time.Second}).Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == 200 && json.NewDecoder(response.Body).Decode(answer) == nil
}

type nodeStatus struct {
	Role     string
	Sessions int
	Parts    struct{ Replies int } `json:"size_parts"`
}

func (c *cluster) status(node int) (status nodeStatus) {
	c.ask(node, "GET", "/v1/status", &status)
	return status
}

func (c *cluster) leader() (leader int) {
	until(c.t, "a node leads", func() bool {
		leader = (leader + 1) % len(c.nodes)
		return c.status(leader).Role == "leader"
	})
	return leader
}

// endSession closes the session of a key, as its expiry would.
func (c *cluster) endSession(key string) {
	path := "/v1/session/" + sessionOf(key)
	until(c.t, "the session is closed", func() bool { return c.ask(0, "DELETE", path, new(any)) })
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("timed out until " + what)
		}
	}
}
