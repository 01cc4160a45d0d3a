package quorate

import "fmt"

const (
	openMethod  = "/quorate.Session/Open"
	renewMethod = "/quorate.Session/Renew"
	closeMethod = "/quorate.Session/Close"

	keyHeader = "idempotency-key"
)

// writeKind describes a call that can carry a key.
type writeKind struct {
	// retryMethod is the same call under a name that only Quorate serves. etcd ignores the key, so
	// a retry must fail there, should etcd have taken over the cluster's addresses.
	retryMethod string
	// isRepeatable says that etcd's client repeats the call by itself after an error.
	isRepeatable bool
}

var writes = map[string]writeKind{
	"/etcdserverpb.KV/Put":            {"/quorate.Retry/Put", false},
	"/etcdserverpb.KV/Txn":            {"/quorate.Retry/Txn", false},
	"/etcdserverpb.KV/DeleteRange":    {"/quorate.Retry/DeleteRange", false},
	"/etcdserverpb.Lease/LeaseGrant":  {"/quorate.Retry/LeaseGrant", true},
	"/etcdserverpb.Lease/LeaseRevoke": {"/quorate.Retry/LeaseRevoke", true},
}

// message is every request and response of quorate.Session. Generated code would tie the package
// to one generation of the protobuf library, and all of them read these tags.
type message struct {
	ID     uint64 `protobuf:"varint,1,opt,name=id,proto3"`
	TTLMs  uint64 `protobuf:"varint,2,opt,name=ttl_ms,proto3"`
	Window uint64 `protobuf:"varint,3,opt,name=window,proto3"`
}

func (m *message) Reset()         { *m = message{} }
func (m *message) String() string { return fmt.Sprintf("%+v", *m) }
func (*message) ProtoMessage()    {}
