package migration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/programs/manifests"
	images "github.com/drover-mesh/drover/test/workload"
	"github.com/drover-mesh/drover/test/workload/noise"
)

const (
	postgresPort = "5432"
	// rowSpace is what a row of slotSize bytes takes in PostgreSQL's buffers: a block of 8 KiB holds five, and room for two
	// versions more, so that updates need no further blocks.
	rowSpace = 8 << 10 / 5
)

// postgresWorkload is a PostgreSQL whose buffers, memory that its processes share, hold a table's rows; an overwrite is an
// update of a row. The table is unlogged and there is no checkpoint, so that its changes stay in the buffers: what files that
// change cost a move is another matter: onVolume it is as a database is meant to be, with its files on a named volume, and each
// commit on disk before it is acknowledged.
type postgresWorkload struct {
	onVolume bool
	image    string
	manifest string // of a PostgreSQL without settings for the benchmark
}

func (w *postgresWorkload) pod(ctx context.Context, say func(string), _ string, memory int64) (map[string]string, []byte, error) {
	manifest, err := manifests.Of("postgres")
	if err != nil {
		return nil, nil, err
	}
	w.manifest = string(manifest)
	if w.image, err = images.Image(ctx, say, manifests.PostgresPackages()...); err != nil {
		return nil, nil, err
	}
	text, err := configured(w.manifest, memory)
	if err == nil && w.onVolume {
		text, err = durable(w.manifest, memory)
	}
	return map[string]string{"postgres": w.image}, []byte(text), err
}

// durable gives a PostgreSQL a volume for its files, with a checksum in each block, and checkpoints that write to them all the time. Its
// buffers hold a quarter of the rows, so that it has to read its files.
func durable(text string, memory int64) (string, error) {
	var pod corev1.Pod
	if err := yaml.Unmarshal([]byte(text), &pod); err != nil {
		return "", err
	}
	pod.Name = "bench"
	c := &pod.Spec.Containers[0]
	c.Args[0] = strings.Replace(strings.TrimSpace(c.Args[0]), "--no-sync", "--data-checksums", 1) +
		fmt.Sprintf(" -c shared_buffers=%dMB -c checkpoint_timeout=30s\n", memory>>20/4+16)
	c.Resources = corev1.ResourceRequirements{}
	c.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: benchVolume},
	}}}
	changed, err := yaml.Marshal(pod)
	return string(changed), err
}

// configured gives a PostgreSQL buffers for rows of that many bytes, of which nothing is written to its files.
func configured(text string, memory int64) (string, error) {
	for old, changed := range map[string]string{
		"name: postgres\nspec": "name: bench\nspec",
		// A quarter more than the rows, so that none is driven out.
		"shared_buffers=16MB": fmt.Sprintf("shared_buffers=%dMB -c checkpoint_timeout=1h -c bgwriter_lru_maxpages=0 -c autovacuum=off -c synchronous_commit=off", memory>>20*5/4+16),
		"--no-sync":           "--no-sync --wal-segsize=1",
		"memory: 512Mi":       fmt.Sprintf("memory: %dMi", 2*memory>>20+512),
	} {
		if !strings.Contains(text, old) {
			return "", fmt.Errorf("the manifest of postgres says nothing of %q", old)
		}
		text = strings.ReplaceAll(text, old, changed)
	}
	return text, nil
}

func (w *postgresWorkload) plain(memory int64) *plain {
	text, err := configured(w.manifest, memory)
	var pod corev1.Pod
	if err == nil {
		err = yaml.Unmarshal([]byte(text), &pod)
	}
	if err != nil { // pod would have said so
		return nil
	}
	c := pod.Spec.Containers[0]
	return &plain{
		image: w.image, port: postgresPort, floorOnly: true,
		// It starts anew in the same directory, and runc gives it no /dev/shm.
		argv: append(slices.Clone(c.Command), "rm -rf /data; mkdir -m 1777 /dev/shm\n"+c.Args[0]),
		fill: func(ctx context.Context, near Dialer, address string) error {
			g := &postgresGuest{address: address, near: near, data: newSlots(int(memory/rowSpace), 1)}
			return g.fill(ctx)
		},
		greet: func(conn net.Conn) error {
			g := &postgresGuest{address: conn.RemoteAddr().String()}
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			asking, err := g.connect(ctx, func(context.Context, string, string) (net.Conn, error) { return conn, nil })
			if err != nil {
				return err
			}
			return asking.Close(ctx)
		},
	}
}

func (w *postgresWorkload) open(ctx context.Context, at place, memory int64) (_ guest, err error) {
	g := &postgresGuest{onVolume: w.onVolume, address: net.JoinHostPort(at.addr, postgresPort), near: at.near, data: newSlots(int(memory/rowSpace), at.seed)}
	defer func() {
		if err != nil {
			g.close()
		}
	}()
	if err := g.fill(ctx); err != nil {
		return nil, fmt.Errorf("filling postgres: %w", err)
	}
	if g.probing, err = g.connect(ctx, at.client); err != nil {
		return nil, err
	}
	for range writers {
		conn, err := g.connect(ctx, at.client)
		if err != nil {
			return nil, err
		}
		g.writing = append(g.writing, conn)
	}
	return g, nil
}

// postgresGuest is a filled PostgreSQL and its clients.
type postgresGuest struct {
	onVolume bool
	address  string
	near     Dialer
	data     *slots // its rows
	probing  *pgx.Conn
	asked    int64
	writing  []*pgx.Conn
}

func (g *postgresGuest) connect(ctx context.Context, dial Dialer) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	config, err := pgx.ParseConfig("postgres://postgres@" + g.address + "/postgres?sslmode=disable")
	if err != nil {
		return nil, err
	}
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		return dial(ctx, network, address)
	}
	for {
		conn, err := pgx.ConnectConfig(ctx, config)
		if err == nil {
			return conn, nil
		}
		if task.Pause(ctx, 100*time.Millisecond) != nil {
			return nil, fmt.Errorf("connecting to postgres: %w", err)
		}
	}
}

func (g *postgresGuest) fill(ctx context.Context) error {
	conn, err := g.connect(ctx, g.near)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	kind := "unlogged"
	if g.onVolume {
		kind = ""
	}
	// Room for the versions that updates leave, and the value in the row, as it is.
	_, err = conn.Exec(ctx, `create table probe (n bigint); insert into probe values (0);
		create `+kind+` table rows (id int, version int, data bytea) with (fillfactor = 70); alter table rows alter data set storage plain`)
	if err != nil {
		return err
	}
	id := -1
	value := make([]byte, slotSize)
	_, err = conn.CopyFrom(ctx, pgx.Identifier{"rows"}, []string{"id", "version", "data"}, pgx.CopyFromFunc(func() ([]any, error) {
		if id++; id == len(g.data.sent) {
			return nil, nil
		}
		noise.Put(value, g.data.seed, uint32(id), 0)
		return []any{int32(id), int32(0), value}, nil
	}))
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, `alter table rows add primary key (id); checkpoint; create extension amcheck; create extension pg_prewarm;
		select pg_prewarm('rows'), pg_prewarm('rows_pkey')`)
	return err
}

// ask implements guest.
func (g *postgresGuest) ask() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var n int64
	if err := g.probing.QueryRow(ctx, "update probe set n = n + 1 returning n").Scan(&n); err != nil {
		return err
	}
	if g.asked++; n != g.asked {
		return fmt.Errorf("the probe's counter is %d and should be %d", n, g.asked)
	}
	return nil
}

// load implements guest.
func (g *postgresGuest) load(ctx context.Context, rate float64) error {
	var all errgroup.Group
	for i, conn := range g.writing {
		all.Go(func() error {
			w := g.writer(conn, i)
			return ticks(ctx, rate/writers, func(n int) error {
				for ; n > 0 && ctx.Err() == nil; n-- {
					if err := w(); err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
	return all.Wait()
}

// writer returns what updates one of the rows that are its own, and waits for the answer.
func (g *postgresGuest) writer(conn *pgx.Conn, mine int) func() error {
	dice := rand.New(rand.NewPCG(g.data.seed, uint64(mine)))
	value := make([]byte, slotSize)
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		row := dice.IntN(len(g.data.sent)/writers)*writers + mine
		g.data.sent[row]++
		version := g.data.sent[row]
		noise.Put(value, g.data.seed, uint32(row), version)
		tag, err := conn.Exec(ctx, "update rows set version = $2, data = $3 where id = $1", int32(row), int32(version), value)
		if err == nil && tag.RowsAffected() != 1 {
			err = fmt.Errorf("row %d is gone", row)
		}
		if err == nil {
			g.data.acked[row] = version
		}
		return err
	}
}

// saturate implements guest.
func (g *postgresGuest) saturate(ctx context.Context, done func(answers int)) error {
	var all errgroup.Group
	for i := range writers {
		all.Go(func() error {
			conn, err := g.connect(ctx, g.near)
			if err != nil {
				return err
			}
			defer conn.Close(context.WithoutCancel(ctx))
			for w := g.writer(conn, i); ctx.Err() == nil; done(1) {
				if err := w(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// verify implements guest.
func (g *postgresGuest) verify(ctx context.Context, dial Dialer) (v Verdict, err error) {
	conn, err := g.connect(ctx, dial)
	if err != nil {
		return v, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	rows, err := conn.Query(ctx, "select id, version, data from rows")
	if err != nil {
		return v, err
	}
	var id, version int32
	var data []byte
	_, err = pgx.ForEachRow(rows, []any{&id, &version, &data}, func() error {
		if id < 0 || int(id) >= len(g.data.acked) {
			return fmt.Errorf("row %d was never written", id)
		}
		v.Checked++
		acked := g.data.acked[id]
		if uint32(version) != acked || !noise.Is(data, g.data.seed, uint32(id), acked) {
			v.Wrong++
			v.Lost += max(0, int64(acked)-int64(version))
		}
		return nil
	})
	if missing := int64(len(g.data.acked)) - v.Checked; missing != 0 {
		v.Wrong += max(missing, -missing)
	}
	var n int64
	err = errors.Join(err, conn.QueryRow(ctx, "select n from probe").Scan(&n))
	v.Lost += max(0, g.asked-n)
	if err == nil && g.onVolume {
		err = sound(ctx, conn)
	}
	return v, err
}

// sound has PostgreSQL check its tables and indexes itself, as pg_amcheck does: their structure, and that each row is in the index.
func sound(ctx context.Context, conn *pgx.Conn) error {
	var checksums string
	if err := conn.QueryRow(ctx, "show data_checksums").Scan(&checksums); err != nil {
		return err
	}
	if checksums != "on" {
		return errors.New("the database has no checksums: a damaged block would go unnoticed")
	}
	var damaged int
	if err := conn.QueryRow(ctx, `select count(*) from pg_class c, verify_heapam(c.oid)
		where c.relkind in ('r', 't', 'm') and c.relpersistence <> 't'`).Scan(&damaged); err != nil {
		return err
	}
	if damaged > 0 {
		return fmt.Errorf("amcheck finds %d faults in the tables", damaged)
	}
	_, err := conn.Exec(ctx, `select bt_index_check(i.indexrelid, true) from pg_index i join pg_class c on c.oid = i.indexrelid
		where c.relam = (select oid from pg_am where amname = 'btree') and c.relpersistence <> 't' and i.indisready and i.indisvalid`)
	return err
}

func (g *postgresGuest) close() {
	for _, conn := range append(g.writing, g.probing) {
		if conn != nil {
			_ = conn.PgConn().Conn().Close() // not politely: it may be in use
		}
	}
}
