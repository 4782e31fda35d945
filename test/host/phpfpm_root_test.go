//go:build root && matrix

package host

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// phpPod has nginx and PHP-FPM in two containers. Each pool has two slow workers, so under load its accept queue is never empty.
const phpPod = `
apiVersion: v1
kind: Pod
metadata: {name: php}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [{name: sockets, emptyDir: {}}]
  containers:
  - name: nginx
    image: php
    volumeMounts: [{name: sockets, mountPath: /sockets}]
    command: [/bin/dash, -euc]
    args:
    - |
      mkdir -p /etc /run /var/log/nginx /var/lib/nginx
      echo root:x:0:0::/:/bin/dash > /etc/passwd; echo root:x:0: > /etc/group
      cat > /run/nginx.conf <<'END'
      user root; worker_processes 2; daemon off; pid /run/nginx.pid; error_log stderr;
      events {}
      http {
        access_log off; keepalive_requests 1000000;
        fastcgi_next_upstream off;
        fastcgi_param SCRIPT_FILENAME /srv/sum.php;
        fastcgi_param REQUEST_METHOD $request_method;
        fastcgi_param CONTENT_LENGTH $content_length;
        server {
          listen 80;
          location /unix { fastcgi_pass unix:/sockets/php; }
          location /tcp { fastcgi_pass 127.0.0.1:9000; }
        }
      }
      END
      exec nginx -c /run/nginx.conf
  - name: fpm
    image: php
    volumeMounts: [{name: sockets, mountPath: /sockets}]
    command: [/bin/dash, -euc]
    args:
    - |
      mkdir -p /etc /run /srv /tmp; chmod 1777 /tmp
      echo nobody:x:65534:65534::/:/bin/dash > /etc/passwd; echo nogroup:x:65534: > /etc/group
      echo '<?php usleep(100000); echo md5(file_get_contents("php://input"));' > /srv/sum.php
      pool='user = nobody\ngroup = nogroup\npm = static\npm.max_children = 2\n'
      printf "[global]\nerror_log = /tmp/fpm.log\ndaemonize = no\n" > /run/fpm.conf
      printf "[unix]\nlisten = /sockets/php\n$pool[tcp]\nlisten = 127.0.0.1:9000\n$pool" >> /run/fpm.conf
      exec php-fpm8.2 -y /run/fpm.conf
`

// uploader posts random bodies, and checks PHP's digest of each. Its requests are never retried, because they are POSTs.
type uploader struct {
	http.Client
	url  string
	size int
}

func (u *uploader) Beat(ctx context.Context) error {
	body := make([]byte, u.size)
	rand.Read(body)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, u.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := u.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && string(answer) != fmt.Sprintf("%x", md5.Sum(body)) {
		err = fmt.Errorf("%s: %s: %.200s", u.url, response.Status, answer)
	}
	return err
}

func (u *uploader) Close() error {
	u.CloseIdleConnections()
	return nil
}

func TestNginxAndPHPFPMMoveTogetherUnderLoad(t *testing.T) {
	m := take(t)
	image, err := workload.Image(t.Context(), func(line string) { t.Log(line) }, "nginx", "php8.2-fpm", "php8.2-opcache", "dash", "coreutils")
	require.NoError(t, err)
	for _, site := range []string{"ams", "fra"} {
		require.NoError(t, m.load(t.Context(), site, "php", image))
	}
	pod := m.run(t, "ams", []byte(phpPod))
	var clients []*beats
	for _, path := range []string{"/unix", "/tcp"} {
		for _, size := range []int{10, 100, 1000, 5000, 10_000, 20_000, 70_000, 300_000} {
			u := &uploader{url: "http://" + pod.Address + path, size: size}
			u.Transport, u.Timeout = &http.Transport{DialContext: m.Dialer(lab.ClientSite)}, patience
			eventually(t, "PHP answers", func() error { return u.Beat(t.Context()) })
			b := startBeats(u)
			defer func() { assert.NoError(t, b.end()) }()
			clients = append(clients, b)
		}
	}
	for _, to := range []string{"fra", "ams", "fra"} {
		saved, err := m.clients["ams"].CreateCheckpoint(t.Context(), "php", "")
		require.NoError(t, err)
		require.NoError(t, m.clients[saved.Node].RemoveCheckpoint(t.Context(), saved.Name))
		report, err := m.migrate(t.Context(), t, "ams", "php", to)
		require.NoError(t, err)
		require.Empty(t, report.Warnings)
		for _, b := range clients {
			require.NoError(t, b.await(1), "after the move to %s", to)
		}
	}
}
