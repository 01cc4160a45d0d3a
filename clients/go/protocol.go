package quorate

import (
	"fmt"
	"reflect"
)

const (
	openMethod   = "/quorate.Session/Open"
	renewMethod  = "/quorate.Session/Renew"
	closeMethod  = "/quorate.Session/Close"
	revokeMethod = "/quorate.Retry/LeaseRevoke"
	probeMethod  = "/grpc.health.v1.Health/Check"

	keyHeader   = "idempotency-key"
	ackedHeader = "idempotency-acked"
)

// writeKind describes a call that can carry an idempotency key.
type writeKind struct {
	// keyedMethod is the same call under a name that only Quorate serves. Under the usual name, etcd
	// and its proxy would execute the call and ignore its key. This name makes the attempt fail there.
	keyedMethod string
	// isRepeatable says that etcd's client repeats the call by itself after an error.
	isRepeatable bool
	// isOfLine marks lock and election calls.
	isOfLine bool
	// waits says that the call joins the wait queue of a lock or election, and is answered when
	// it is first in that queue.
	waits bool
	// releases says that the call leaves a wait queue.
	releases bool
}

var writes = map[string]writeKind{
	"/etcdserverpb.KV/Put":            {keyedMethod: "/quorate.Retry/Put"},
	"/etcdserverpb.KV/Txn":            {keyedMethod: "/quorate.Retry/Txn"},
	"/etcdserverpb.KV/DeleteRange":    {keyedMethod: "/quorate.Retry/DeleteRange"},
	"/etcdserverpb.Lease/LeaseGrant":  {keyedMethod: "/quorate.Retry/LeaseGrant", isRepeatable: true},
	"/etcdserverpb.Lease/LeaseRevoke": {keyedMethod: revokeMethod, isRepeatable: true},

	"/v3lockpb.Lock/Lock":   {keyedMethod: "/quorate.Retry/Lock", isOfLine: true, waits: true},
	"/v3lockpb.Lock/Unlock": {keyedMethod: "/quorate.Retry/Unlock", isOfLine: true, releases: true},

	"/v3electionpb.Election/Campaign": {
		keyedMethod: "/quorate.Retry/Campaign", isOfLine: true, waits: true,
	},
	"/v3electionpb.Election/Proclaim": {keyedMethod: "/quorate.Retry/Proclaim", isOfLine: true},
	"/v3electionpb.Election/Resign": {
		keyedMethod: "/quorate.Retry/Resign", isOfLine: true, releases: true,
	},
}

// repeatable has the calls that are safe to repeat without an idempotency key.
var repeatable = map[string]bool{
	"/etcdserverpb.KV/Range":              true,
	"/etcdserverpb.Lease/LeaseTimeToLive": true,
	"/etcdserverpb.Lease/LeaseLeases":     true,
	"/etcdserverpb.Cluster/MemberList":    true,
	"/etcdserverpb.Auth/Authenticate":     true,
	"/v3electionpb.Election/Leader":       true,
	renewMethod:                           true,
}

// onlyReads recognizes a transaction without a write at any depth. It uses the getters that every
// version of etcd's messages has. A request without them counts as a write.
func onlyReads(txn reflect.Value) bool {
	if !txn.IsValid() {
		return false
	}
	for _, getter := range []reflect.Value{
		txn.MethodByName("GetSuccess"), txn.MethodByName("GetFailure"),
	} {
		ops, isThere := get(getter, reflect.Slice)
		if !isThere {
			return false
		}
		for i := 0; i < ops.Len(); i++ {
			if !isRead(ops.Index(i)) {
				return false
			}
		}
	}
	return true
}

func isRead(op reflect.Value) bool {
	read, isThere := get(op.MethodByName("GetRequestRange"), reflect.Pointer)
	if isThere && !read.IsNil() {
		return true
	}
	nested, isThere := get(op.MethodByName("GetRequestTxn"), reflect.Pointer)
	return isThere && !nested.IsNil() && onlyReads(nested)
}

// get calls a getter, if it exists and returns this kind of value.
func get(getter reflect.Value, kind reflect.Kind) (reflect.Value, bool) {
	if !getter.IsValid() || getter.Type().NumIn() != 0 || getter.Type().NumOut() != 1 {
		return reflect.Value{}, false
	}
	value := getter.Call(nil)[0]
	return value, value.Kind() == kind
}

// message is the type of every request and response of quorate.Session. Generated code would tie
// the package to one generation of the protobuf library, but every generation reads these struct
// tags.
type message struct {
	ID     uint64 `protobuf:"varint,1,opt,name=id,proto3"`
	TTLMs  uint64 `protobuf:"varint,2,opt,name=ttl_ms,proto3"`
	Window uint64 `protobuf:"varint,3,opt,name=window,proto3"`
}

func (m *message) Reset()         { *m = message{} }
func (m *message) String() string { return fmt.Sprintf("%+v", *m) }
func (*message) ProtoMessage()    {}

type healthRequest struct {
	Service string `protobuf:"bytes,1,opt,name=service,proto3"`
}

// newProbe asks about a service that does not exist. A server needs no token, leader or disk to
// answer that.
func newProbe() *healthRequest { return &healthRequest{Service: "quorate.probe"} }

func (r *healthRequest) Reset()         { *r = healthRequest{} }
func (r *healthRequest) String() string { return r.Service }
func (*healthRequest) ProtoMessage()    {}
