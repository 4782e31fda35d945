//go:build root && matrix

package host

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/workload"
)

// loadPackages gives ams and fra an image of Debian 13's packages.
func (m *mesh) loadPackages(t *testing.T, name string, packages ...string) {
	t.Helper()
	image, err := workload.TrixieImage(t.Context(), func(line string) { t.Log(line) }, append(packages, "dash", "coreutils", "grep", "sed")...)
	require.NoError(t, err)
	m.loadOn(t, name, image, "ams", "fra")
}

// runShell runs commands in a pod on ams.
func (m *mesh) runShell(t *testing.T, name, image, seccomp, commands string) *script {
	t.Helper()
	const accounts = `printf '%s::/:\n' root:x:0:0 nobody:x:65534:65534 >/etc/passwd; printf '%s:\n' root:x:0 nogroup:x:65534 >/etc/group; `
	return &script{t: t, m: m, pod: m.run(t, "ams", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {
		terminationGracePeriodSeconds: 0, volumes: [{name: data, emptyDir: {}}],
		containers: [{name: main, image: %s, command: [dash, -euc, %q], volumeMounts: [{name: data, mountPath: /data}],
			securityContext: {seccompProfile: {type: %s}}}]}}`, name, image, accounts+commands, seccomp))}
}

func TestProgramsThatAMoveWouldHarmRestartWithTheirFiles(t *testing.T) {
	encrypted := func(file, mode string) string {
		return fmt.Sprintf(`(echo "pragma key = 'k'; pragma journal_mode = %s; create table if not exists starts (n);
			insert into starts values (1); select 'START ' || count(*) from starts;"; sleep infinity) | sqlcipher /data/%s`, mode, file)
	}
	const samba = `mkdir -p /run/samba /var/log/samba /var/lib/samba/private /etc/samba; echo >>/data/starts
		printf '[global]\nmap to guest = bad user\n[data]\npath = /data\nguest ok = yes\n' >/etc/samba/smb.conf
		smbd --foreground --no-process-group &
		for try in $(seq 600); do smbclient -N //127.0.0.1/data -c ls && break; sleep 0.1; done
		(echo open starts; sleep infinity) | stdbuf -oL smbclient -N //127.0.0.1/data | sed -u "s/.*open file.*/START $(wc -l </data/starts)/"`
	for _, c := range []struct{ name, packages, commands, finding string }{
		{"sqlcipher", "sqlcipher", encrypted("vault", "delete"), "sqlite"},
		{"sqlcipher-wal", "sqlcipher", "umask 077; " + encrypted("vault", "wal"), "sqlite"},
		{"sqlcipher-db", "sqlcipher", "umask 077; " + encrypted("vault.db", "delete"), "sqlite"},
		{"sqlcipher-private", "sqlcipher", "umask 077; " + encrypted("vault", "delete"), "sqlite"},
		{"sqlcipher-temporary", "sqlcipher", "umask 077; " + encrypted("tmp1", "off"), "sqlite"},
		{"samba", "samba smbclient", samba, "samba"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := take(t)
			m.loadPackages(t, c.name, strings.Fields(c.packages)...)
			s := m.runShell(t, c.name, c.name, "RuntimeDefault", c.commands)
			s.await("START 1\n")
			m.refused(t, "--accept "+c.finding, "ams", "migrate", c.name, "--to", "fra")
			m.do(t, "ams", "migrate", c.name, "--to", "fra", "--restart")
			s.await("START 2\n")
			require.Contains(t, m.do(t, "ams", "migrate", c.name, "--to", "ams", "--accept", c.finding), "(accepted: "+c.finding+")")
		})
	}
}

func TestProgramsMoveWithTheSettingThatTheirRefusalNames(t *testing.T) {
	for _, c := range []struct{ name, packages, commands, option, seccomp, ready, check string }{
		{
			name: "mariadb", packages: "mariadb-server hostname", option: "innodb_use_native_aio=0",
			commands: `mkdir -p /run/mysqld; set -- --no-defaults --user=root --datadir=/data --innodb-log-file-size=8M
				mariadb-install-db "$@" >/dev/null 2>&1; exec mariadbd "$@" --innodb-buffer-pool-size=16M`,
			ready: "ready for connections", check: `mariadb -e 'create database d; create table d.t (n int); insert into d.t values (1)'`,
		},
		{
			name: "node", packages: "nodejs", seccomp: "RuntimeDefault",
			commands: `exec node -e 'http.createServer((_, answer) => answer.end()).listen(80, () => console.log("ready"))'`,
			ready:    "ready", check: `node -e 'http.get("http://127.0.0.1", () => process.exit())'`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, image := take(t), c.name+"-trixie"
			m.loadPackages(t, image, strings.Fields(c.packages)...)
			m.runShell(t, "before", image, "Unconfined", c.commands).await(c.ready)
			m.refused(t, cmp.Or(c.option, c.seccomp), "ams", "migrate", "before", "--to", "fra")
			if c.option != "" {
				c.commands += " --" + c.option
			}
			m.runShell(t, "after", image, cmp.Or(c.seccomp, "Unconfined"), c.commands).await(c.ready)
			m.do(t, "ams", "migrate", "after", "--to", "fra")
			m.do(t, "ams", "pod", "exec", "after", "--", "dash", "-ec", c.check)
		})
	}
}
