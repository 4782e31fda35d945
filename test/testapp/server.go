// Package testapp is the program that the Kubernetes tests run in pods, and its client. The server keeps a counter and a random
// boot ID in memory, so a restart or a second copy can't go unnoticed. Over HTTP it reports its state and takes orders.
package testapp

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Default ports of the server.
const (
	CounterPort = 7000 // TCP and UDP
	HTTPPort    = 8080
)

// maxRequests is how many HTTP requests the server remembers.
const maxRequests = 1000

// State is what GET /state returns.
type State struct {
	Boot     string
	Count    int64 // increments by all clients
	Hostname string
	// Requests are the latest HTTP requests, such as probes and hooks, without those for /state and /do.
	Requests []Request
	// Files holds the content of each open file, read through its descriptor.
	Files map[string]string
	// Mapped holds the content of each mapped file, and Events counts inotify events by "PATH:NAME".
	Mapped map[string]string
	Events map[string]int
	API    APIResult
	// Dialed holds the results of the server's own clients, by address.
	Dialed map[string]Result
	// Redialed is the result of all short connections of the order "redial".
	Redialed Result
	// Corrupt is how many pages of the dirtied memory did not hold what was last written to them.
	Corrupt int
}

// Request is an HTTP request that the server got.
type Request struct {
	Time                  time.Time
	Path, From, UserAgent string
}

// Server is the program's state.
type Server struct {
	mu      sync.Mutex
	state   State
	unready bool
	files   map[string]*os.File
	mapped  map[string][]byte
	events  map[string]int
	clients map[string]*Client
	idle    []net.Conn

	redialing bool
	redialers sync.WaitGroup
}

// NewServer returns a server with a new boot ID.
func NewServer() *Server {
	return &Server{
		state: State{Boot: rand.Text()}, files: map[string]*os.File{}, mapped: map[string][]byte{}, events: map[string]int{}, clients: map[string]*Client{},
	}
}

// Boot returns the boot ID.
func (s *Server) Boot() string { return s.state.Boot }

func (s *Server) increment() (boot string, count int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Count++
	return s.state.Boot, s.state.Count
}

// ServeTCP answers each line with "BOOT COUNT LINES", where LINES counts the lines of that connection. It returns when the
// listener is closed.
func (s *Server) ServeTCP(listener net.Listener) error {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			for lines, n := bufio.NewScanner(conn), 1; lines.Scan(); n++ {
				boot, count := s.increment()
				fmt.Fprintln(conn, boot, count, n)
			}
		}()
	}
}

// ServeUDP answers each datagram with "BOOT COUNT". It returns when the socket is closed.
func (s *Server) ServeUDP(socket net.PacketConn) error {
	for buffer := make([]byte, 1500); ; {
		_, from, err := socket.ReadFrom(buffer)
		if err != nil {
			return err
		}
		boot, count := s.increment()
		_, _ = socket.WriteTo(fmt.Appendln(nil, boot, count), from) // the client notices a lost answer
	}
}

// ServeHTTP serves:
//
//	/state                       the State, as JSON
//	/do/open?path=P              opens a file and keeps it open; with &text=T it creates the file and appends T
//	/do/map?path=P               maps a file
//	/do/watch?path=P             watches a file or directory
//	/do/api?path=P               keeps getting P from the API server
//	/do/dial?to=HOST:PORT        starts a Client of another server
//	/do/redial?to=HOST:PORT      keeps opening short connections to another server; without an address, ends that
//	/do/hold?to=HOST:PORT        opens a TCP connection and leaves it idle
//	/do/dirty?mib=N&pages=R      allocates N MiB, and from then on rewrites R pages a second
//	/do/ready?value=false        makes /ready fail
//	/do/print?text=T             writes a line to standard output
//	/do/exit?status=N            exits after the answer
//
// Any other request is recorded and answered with the boot ID.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	query := r.URL.Query()
	number := func(name string) int { n, _ := strconv.Atoi(query.Get(name)); return n }
	switch r.URL.Path {
	case "/state":
		err = json.NewEncoder(w).Encode(s.State())
	case "/do/open":
		err = s.open(query.Get("path"), query.Get("text"))
	case "/do/map":
		err = s.mapFile(query.Get("path"))
	case "/do/watch":
		err = s.watch(query.Get("path"))
	case "/do/api":
		err = s.useAPI(query.Get("path"))
	case "/do/dial":
		var c *Client
		if c, err = Connect(r.Context(), new(net.Dialer).DialContext, query.Get("to")); err == nil {
			s.locked(func() { s.clients[query.Get("to")] = c })
		}
	case "/do/redial":
		s.redial(query.Get("to"))
	case "/do/hold":
		var conn net.Conn
		if conn, err = new(net.Dialer).DialContext(r.Context(), "tcp", query.Get("to")); err == nil {
			s.locked(func() { s.idle = append(s.idle, conn) })
		}
	case "/do/dirty":
		err = s.dirty(number("mib"), number("pages"))
	case "/do/ready":
		s.locked(func() { s.unready = query.Get("value") == "false" })
	case "/do/print":
		fmt.Println(query.Get("text"))
	case "/do/exit":
		time.AfterFunc(100*time.Millisecond, func() { os.Exit(number("status")) })
	default:
		if unready := s.record(r); unready && r.URL.Path == "/ready" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, s.Boot())
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (s *Server) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *Server) record(r *http.Request) (unready bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.state.Requests[max(0, len(s.state.Requests)-maxRequests+1):]
	s.state.Requests = append(kept, Request{Time: time.Now(), Path: r.URL.Path, From: r.RemoteAddr, UserAgent: r.UserAgent()})
	return s.unready
}

// State returns the current state.
func (s *Server) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.state
	state.Hostname, _ = os.Hostname()
	state.Files, state.Dialed = map[string]string{}, map[string]Result{}
	for path, f := range s.files {
		content, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		if state.Files[path] = string(content); err != nil {
			state.Files[path] = err.Error()
		}
	}
	state.Mapped, state.Events = map[string]string{}, maps.Clone(s.events)
	for path, memory := range s.mapped {
		state.Mapped[path] = string(memory)
	}
	for address, c := range s.clients {
		state.Dialed[address] = c.Result()
	}
	return state
}

// open writes through the descriptor that it already has, if any.
func (s *Server) open(path, text string) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[path]
	if f == nil {
		flags := os.O_RDONLY
		if text != "" {
			flags = os.O_RDWR | os.O_CREATE | os.O_APPEND
		}
		if strings.HasSuffix(path, ".sqlite") { // SQLite never opens a database for appending
			flags &^= os.O_APPEND
		}
		if f, err = os.OpenFile(path, flags, 0o644); err != nil {
			return err
		}
		s.files[path] = f
	}
	if text != "" {
		_, err = f.WriteString(text)
	}
	return err
}

// dirty fills memory with data that doesn't compress, and keeps a version in the first byte of each page and in a list.
func (s *Server) dirty(mib, pagesPerSecond int) error {
	const pageSize, ticks = 4096, 20
	if mib < 1 || mib > 4096 {
		return fmt.Errorf("mib=%d: want 1 to 4096", mib)
	}
	memory := make([]byte, mib<<20)
	_, _ = rand.Read(memory) // never fails
	versions := make([]byte, len(memory)/pageSize)
	for page := range versions {
		memory[page*pageSize] = 0
	}
	go func() {
		page := 0
		for range time.Tick(time.Second / ticks) {
			for range (pagesPerSecond + ticks - 1) / ticks {
				if memory[page*pageSize] != versions[page] {
					s.locked(func() { s.state.Corrupt++ })
				}
				versions[page]++
				memory[page*pageSize] = versions[page]
				page = (page + 1) % len(versions)
			}
		}
	}()
	return nil
}
