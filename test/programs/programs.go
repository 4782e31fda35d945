// Package programs is a table of servers that other people wrote, out of the distribution's packages: how each is run as a
// pod, and a client of it, also by others, that notices if anything happens to its connection or to the server's state.
package programs

import (
	"context"
	"fmt"
	"net"

	"github.com/drover-mesh/drover/test/programs/manifests"
)

// Dialer connects from where the clients stand.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// Client holds one connection to a server.
type Client interface {
	// Beat does something that changes or reads the server's state, and checks the answer. It never connects again.
	Beat(ctx context.Context) error
	Close() error
}

// Program is a server.
type Program struct {
	Name     string
	Packages []string // of its image; the first is the one that counts
	Port     string
	// Dial connects to the server and prepares what Beat needs; it is called until the server is up.
	Dial func(ctx context.Context, dial Dialer, address string) (Client, error)
	// Warning is part of the one warning that its move prints in a lab. An ordinary server has none.
	Warning string
}

// All is the table of programs that are checked through one connection. [AllStock] has the others.
func All() []Program {
	shell := []string{"dash", "coreutils"}
	with := func(packages ...string) []string { return append(packages, shell...) }
	return []Program{
		{Name: "redis", Packages: with("redis-server"), Port: "6379", Dial: dialRedis},
		{Name: "postgres", Packages: manifests.PostgresPackages(), Port: "5432", Dial: dialPostgres},
		{Name: "mariadb", Packages: with("mariadb-server", "sed", "grep", "hostname"), Port: "3306", Dial: dialMariaDB},
		{Name: "memcached", Packages: with("memcached"), Port: "11211", Dial: dialMemcached},
		{Name: "nginx", Packages: with("nginx"), Port: "80", Dial: dialHTTP},
		{Name: "mosquitto", Packages: with("mosquitto"), Port: "1883", Dial: dialMQTT},
		{Name: "etcd", Packages: with("etcd-server"), Port: "2379", Dial: dialEtcd},
		{Name: "openssh", Packages: with("openssh-client", "openssh-server"), Port: "22", Dial: dialSSH},
		{Name: "java", Packages: with("openjdk-17-jre-headless", "openjdk-17-jdk-headless"), Port: "80", Dial: dialHTTP},
		{Name: "php", Packages: with("nginx", "php8.2-fpm", "php8.2-opcache"), Port: "80", Dial: dialHTTP},
		{Name: "node", Packages: with("nodejs"), Port: "80", Dial: dialHTTP},
		{Name: "dnsmasq", Packages: with("dnsmasq-base"), Port: "53", Dial: dialDNS},
		{Name: "sqlite3", Packages: with("sqlite3", "socat"), Port: "7000", Dial: dialDialogue(beatSQLite), Warning: "(accepted: sqlite)"},
		{Name: "tail", Packages: []string{"coreutils", "dash", "socat"}, Port: "7000", Dial: dialDialogue(beatEcho), Warning: "/logs/app.log"},
		{Name: "tmux", Packages: with("tmux", "bash", "socat", "ncurses-base", "libc-bin"), Port: "7000", Dial: dialDialogue(beatTmux)},
		RabbitMQ(),
	}
}

// RabbitMQ is the message broker of the table.
func RabbitMQ() Program {
	return Program{Name: "rabbitmq", Packages: []string{"rabbitmq-server", "dash", "coreutils", "sed", "grep", "libc-bin"}, Port: "5672", Dial: dialAMQP}
}

// once lets a client library connect one time only.
func once(dial Dialer) Dialer {
	dialled := false
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if dialled {
			return nil, fmt.Errorf("the one connection to %s has broken", address)
		}
		conn, err := dial(ctx, network, address)
		dialled = err == nil
		return conn, err
	}
}
