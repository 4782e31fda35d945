package programs

// Stock is a server as Debian 13 configures it, and what its administrator does with it. Its packages are those of that release.
type Stock struct {
	Program
	// SharedKernelFinding refuses its live move between nodes that share a kernel, where a volume can't keep its device number.
	SharedKernelFinding string

	clients int // that connect at a time

	// These scripts run in the container. $beats is how many beats the server has acknowledged.
	admin    string // uses its admin tool
	reload   string
	reloaded string // succeeds once the reload has taken effect
	stop     string // makes it exit with 0
	verify   string // checks its files, once it has started again
}

// AllStock is the table of programs that a [Trial] checks.
func AllStock() []Stock {
	return append([]Stock{haproxy(), supervisord(), gunicorn()}, IdentityStock()...)
}

// IdentityStock is the part of that table that needs file-identity: keep.
func IdentityStock() []Stock { return []Stock{sqlitePool(), dovecot(), lucene()} }

func withTools(packages ...string) []string { return append(packages, "dash", "coreutils", "grep") }

func haproxy() Stock {
	const ask = `ask() { echo "$1" | socat -t 60 - "${2:-/run/haproxy/admin.sock}"; }; `
	return Stock{
		Program: Program{Name: "haproxy", Packages: withTools("haproxy", "socat"), Port: "80", Dial: dialHTTP},
		clients: 2,
		admin:   ask + `ask "show stat" | grep ^web,FRONTEND,.*,OPEN,; ask "show proc; quit" /run/haproxy-master.sock | grep -w worker`,
		// Field 49 counts requests until the reload. Each client also sends one when it connects.
		reload: ask + `test "$(ask "show stat" | grep ^web,FRONTEND | cut -d , -f 49)" -gt $beats
			echo "backend added" >> /etc/haproxy/site.cfg; kill -USR2 1`,
		reloaded: ask + `ask "show backend" | grep -x added; test "$(ask "show proc; quit" /run/haproxy-master.sock | grep -cw worker)" = 1`,
		stop:     `kill -USR1 1`,
		verify:   `haproxy -c -f /etc/haproxy/haproxy.cfg -f /etc/haproxy/site.cfg`,
	}
}

func supervisord() Stock {
	return Stock{
		Program:  Program{Name: "supervisord", Packages: withTools("supervisor", "socat"), Port: "7000", Dial: dialDialogue(beatEcho)},
		clients:  2,
		admin:    `test "$(supervisorctl pid)" = 1; supervisorctl tail -20 echo stderr | grep -x '[0-9][0-9]*'`,
		reload:   `printf '[program:added]\ncommand=sleep infinity\n' > /etc/supervisor/conf.d/added.conf; supervisorctl reload`,
		reloaded: `test "$(supervisorctl status | grep -c RUNNING)" = 2`,
		stop:     `supervisorctl shutdown`,
		verify:   `test "$(grep -cx '[0-9][0-9]*' /data/echo.log)" = $beats`,
	}
}

func gunicorn() Stock {
	return Stock{
		Program: Program{Name: "gunicorn", Packages: withTools("gunicorn"), Port: "80", Dial: dialVisitor},
		clients: 16,
		// Signals are its admin tool. This one makes all its processes reopen the log.
		admin:    `kill -USR1 1`,
		reload:   `test "$(grep -c 'Booting worker' /data/gunicorn.log)" = 2; echo 'open("/run/reloaded", "w")' >> /app.py; kill -HUP 1`,
		reloaded: `test -e /run/reloaded; test "$(grep -c 'Worker exiting' /data/gunicorn.log)" = 2`,
		stop:     `kill 1`,
		verify:   `test "$(wc -l < /data/requests)" = $beats; test "$(grep -c 'Handling signal: usr1' /data/gunicorn.log)" -gt 1`,
	}
}

func sqlitePool() Stock {
	const check = `for db in /data/wal.db /data/delete.db; do
		test "$(sqlite3 -newline , $db 'pragma integrity_check; select count(*) from lines')" = ok,$beats,; done`
	return Stock{
		Program:             Program{Name: "sqlite-pool", Packages: withTools("sqlite3", "python3"), Port: "7000", Dial: dialDialogue(beatEcho)},
		SharedKernelFinding: "sqlite",

		clients:  2,
		admin:    check,
		reload:   `kill -HUP 1`,
		reloaded: `test -e /run/reloaded`,
		stop:     `kill 1`,
		verify:   check,
	}
}

func dovecot() Stock {
	const count = `test "$(doveadm mailbox status -u ann messages INBOX)" = "INBOX messages=$beats"`
	return Stock{
		Program:             Program{Name: "dovecot", Packages: withTools("dovecot-core", "dovecot-imapd"), Port: "143", Dial: dialDialogue(beatIMAP)},
		SharedKernelFinding: "dovecot",

		clients:  2,
		admin:    `doveadm who | grep ^ann; ` + count,
		reload:   `echo "info_log_path = /data/info.log" >> /etc/dovecot/local.conf; doveadm reload`,
		reloaded: `test -e /data/info.log`,
		stop:     `doveadm stop`,
		// Dovecot repairs a damaged index by itself, and only logs that.
		verify: `doveadm force-resync -u ann INBOX; ` + count + `; test -s /data/dovecot.log; ! grep -E 'Error|Fatal|Panic' /data/dovecot.log`,
	}
}

func lucene() Stock {
	return Stock{
		Program: Program{
			Name: "lucene", Packages: withTools("liblucene8-java", "openjdk-21-jdk-headless"), Port: "7000", Dial: dialDialogue(beatEcho),
			Warning: "the device number of volume/data changes", // which Lucene does not compare
		},
		clients: 2,
		// The first jcmd makes the JVM bind a socket and rename it. The later ones connect to that.
		admin:    `jcmd -J-Dsun.tools.attach.attachTimeout=600000 1 Thread.print | grep Server.main`,
		reload:   `kill -HUP 1`,
		reloaded: `test -e /run/reloaded`,
		stop:     `kill 1`,
		// CheckIndex needs the write lock, which the server holds.
		verify: `cp -r /data/index /tmp; java org.apache.lucene.index.CheckIndex /tmp/index | tee /tmp/report
			grep 'No problems were detected' /tmp/report; grep "; $beats documents; 0 delet" /tmp/report`,
	}
}
