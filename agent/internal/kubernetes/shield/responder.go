package shield

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// responder answers probes and hooks with success, on two ports of the loopback address.
type responder struct {
	plain, secure uint16
	server        *http.Server
	serving       sync.WaitGroup
}

func newResponder() (*responder, error) {
	certificate, err := selfSigned()
	if err != nil {
		return nil, err
	}
	plain, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, fmt.Errorf("listening for the kubelet's probes: %w", err)
	}
	secure, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listening for the kubelet's probes: %w", err), plain.Close())
	}
	const timeout = 10 * time.Second
	r := &responder{plain: uint16(plain.Addr().(*net.TCPAddr).Port), secure: uint16(secure.Addr().(*net.TCPAddr).Port), server: &http.Server{
		Handler: http.HandlerFunc(succeed), ReadTimeout: timeout, WriteTimeout: timeout, Protocols: new(http.Protocols),
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), // a TCP probe looks like a broken handshake
	}}
	r.server.Protocols.SetHTTP1(true)
	r.server.Protocols.SetUnencryptedHTTP2(true)
	for _, l := range []net.Listener{redirected{plain}, tls.NewListener(redirected{secure}, &tls.Config{Certificates: []tls.Certificate{certificate}})} {
		r.serving.Go(func() { _ = r.server.Serve(l) }) // it ends with close
	}
	return r, nil
}

func (r *responder) close() error {
	defer r.serving.Wait()
	return r.server.Close()
}

// selfSigned returns any certificate: the kubelet verifies none.
func selfSigned() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// succeed answers an HTTP request with 200, and a gRPC health check with SERVING.
func succeed(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		return
	}
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Trailer", "Grpc-Status")
	_, _ = w.Write([]byte{0, 0, 0, 0, 2, 1 << 3, 1}) // an uncompressed message of two bytes: field 1 is 1
	w.Header().Set("Grpc-Status", "0")
}

// redirected accepts only connections that were meant for another address.
type redirected struct{ *net.TCPListener }

func (l redirected) Accept() (net.Conn, error) {
	for {
		conn, err := l.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if wasRedirected(conn) {
			return conn, nil
		}
		_ = conn.Close()
	}
}

func wasRedirected(conn *net.TCPConn) (was bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		// The answer is a struct sockaddr_in, which has the size of this structure's first field.
		original, err := unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST)
		was = err == nil && !net.IP(original.Multiaddr[4:8]).IsLoopback()
	})
	return was && err == nil
}
