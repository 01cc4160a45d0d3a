package quorate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// rereadAfter is how long a token is used before its file is read again.
const rereadAfter = time.Second

// TokenFile returns a dial option that sends the token or JWT in a file with each call. The file
// may be replaced while the program runs. If it cannot be read then, the last token stays in use.
// Leave the Username and Password of etcd's client empty. A token in a call's context takes precedence.
func TokenFile(path string) (grpc.DialOption, error) {
	token, err := readToken(path)
	if err != nil {
		return nil, fmt.Errorf("quorate: cannot use the token file: %w", err)
	}
	return grpc.WithPerRPCCredentials(&tokenFile{path: path, token: token, readAt: time.Now()}), nil
}

type tokenFile struct {
	path string

	mutex  sync.Mutex
	token  string
	readAt time.Time
}

func (f *tokenFile) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if loginOf(ctx) != (login{}) {
		return nil, nil
	}
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if time.Since(f.readAt) >= rereadAfter {
		if token, err := readToken(f.path); err == nil {
			f.token = token
		}
		f.readAt = time.Now()
	}
	return map[string]string{"token": f.token}, nil
}

// RequireTransportSecurity is false, as for the passwords of etcd's client.
func (f *tokenFile) RequireTransportSecurity() bool { return false }

// readToken leaves the path out of its errors, because people pass the token in its place.
func readToken(path string) (string, error) {
	// A pipe could not be read a second time, and would block every call.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return "", errors.New("it is not a regular file")
	}
	content, err := os.ReadFile(path)
	var failure *fs.PathError
	if errors.As(err, &failure) {
		return "", failure.Err
	}
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
	if token == "" || strings.IndexFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) >= 0 {
		return "", errors.New("it must hold one token and nothing else")
	}
	return token, nil
}
