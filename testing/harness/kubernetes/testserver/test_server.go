// Package testserver replaces k8s.io/apiserver/pkg/storage/etcd3/testserver. Kubernetes' storage
// tests then run against the program in OXETCD_SERVER instead of an embedded Go etcd.
package testserver

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// The server listens on Unix sockets in its working directory, so parallel tests cannot take each
// other's ports. etcd requires names of the form host:port.
const (
	clientSocket = "client:0"
	peerSocket   = "peer:0"
)

const startTimeout = time.Minute

// NewTestConfig returns the default settings. RunEtcd applies the two that the tests change:
// QuotaBackendBytes and WatchProgressNotifyInterval.
func NewTestConfig(testing.TB) *embed.Config {
	return &embed.Config{}
}

// RunEtcd runs a sole member for the rest of the test, and returns its client. config may be nil.
func RunEtcd(t testing.TB, config *embed.Config) *kubernetes.Client {
	t.Helper()
	if config == nil {
		config = NewTestConfig(t)
	}
	client := connect(t, start(t, config))

	// The tests inspect the requests through these recorders.
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.Kubernetes = lists
	client.KV = storagetesting.NewKVRecorder(client.KV, lists)
	return client
}

// start starts the server, and returns the path of its client socket.
func start(t testing.TB, config *embed.Config) string {
	// t.TempDir contains the test's name, which can be too long for a socket's path.
	folder, err := os.MkdirTemp("", "oxetcd")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(folder) })

	var log bytes.Buffer
	server := exec.Command(
		os.Getenv("OXETCD_SERVER"),
		"--data-dir=data",
		"--unsafe-no-fsync",
		"--log-level=warn",
		"--listen-client-urls=unix://"+clientSocket,
		"--advertise-client-urls=unix://"+clientSocket,
		"--listen-peer-urls=unix://"+peerSocket,
		"--initial-advertise-peer-urls=unix://"+peerSocket,
		"--initial-cluster=default=unix://"+peerSocket,
		fmt.Sprint("--quota-backend-bytes=", config.QuotaBackendBytes),
		fmt.Sprint("--watch-progress-notify-interval=", config.WatchProgressNotifyInterval),
	)
	server.Dir = folder
	server.Stderr = &log
	// A test program that times out runs no cleanup.
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		t.Fatalf("start OXETCD_SERVER: %v", err)
	}

	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
		if server.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Errorf("the server stopped during the test: %v", server.ProcessState)
		}
		if t.Failed() {
			t.Logf("the server's log:\n%s", &log)
		}
	})
	return filepath.Join(folder, clientSocket)
}

// connect waits until the server responds to a linearizable read.
func connect(t testing.TB, socket string) *kubernetes.Client {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()

	// gRPC would pause for a second after a refused connection.
	for {
		connection, err := net.Dial("unix", socket)
		if err == nil {
			connection.Close()
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("the server does not listen: %v", err)
		}
		time.Sleep(10 * time.Millisecond)
	}

	endpoints := []string{"unix://" + socket}
	client, err := kubernetes.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.KV.Get(ctx, "ready"); err != nil {
		t.Fatalf("the server does not respond: %v", err)
	}
	return client
}
