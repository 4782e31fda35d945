package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
)

// retrySuffix marks the journal of a move that is to be retried, until the retry has its own journal. The file's
// modification time is when the retry was decided.
const aside = ".again"

// SetAside closes the journal and keeps its plan for a retry.
func (j *Journal) SetAside() error {
	name, now := j.file.Name(), time.Now()
	if err := os.Chtimes(name, now, now); err != nil {
		return err
	}
	if err := os.Rename(name, strings.TrimSuffix(name, filepath.Ext(name))+aside); err != nil {
		return err
	}
	_ = j.file.Close() // nothing more is written
	return nil
}

// removeRetried removes the set-aside journal of the move that this one retries.
func (d *driver) removeRetried() {
	if d.plan.After == "" || d.role != AsSource {
		return
	}
	if err := removeIfThere(filepath.Join(d.Journals, d.plan.After+aside)); err != nil {
		d.Log.Error("could not remove the journal of a retried move", "move", d.plan.After, "err", err)
	}
}

// Leftover is an outgoing move that an earlier agent of this node left unfinished, or set aside for a retry.
type Leftover struct {
	Plan    Plan
	journal *Journal
	aside   time.Time // when it was set aside; zero if it is unfinished
}

// Leftovers returns all such moves. The error names the journals that can't be read; their moves stay as they are.
func Leftovers(c Config) ([]Leftover, error) {
	unfinished, err := openJournals(c.Journals, AsSource)
	var all []Leftover
	for _, j := range unfinished {
		all = append(all, Leftover{Plan: j.Plan, journal: j})
	}
	names, globErr := filepath.Glob(filepath.Join(c.Journals, "*"+aside))
	errs := []error{err, globErr}
	for _, name := range names {
		l, err := openAside(name)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("reading journal %s: %w", name, err))
		case slices.ContainsFunc(unfinished, func(j *Journal) bool { return j.Plan.After == l.Plan.ID }): // the retry has already started
			errs = append(errs, l.journal.Remove())
		default:
			all = append(all, l)
		}
	}
	return all, errors.Join(errs...)
}

func openAside(name string) (Leftover, error) {
	info, err := os.Stat(name)
	if err != nil {
		return Leftover{}, err
	}
	j, err := openJournal(name)
	if err != nil {
		return Leftover{}, err
	}
	return Leftover{Plan: j.Plan, journal: j, aside: info.ModTime()}, nil
}

// Settle finishes the outgoing move. If the move can be aborted, the pod resumes here; if the target has it, the local
// copy is retired. This may block for as long as the target is lost. If the move ended only because an agent stopped,
// next is the plan for a retry. There is no retry of a move that was set aside for longer than a target waits, since
// nobody expects it any more.
func (l Leftover) Settle(lifetime context.Context, c Config, s Source) (next *Plan, err error) {
	outcome, again := decide.Stayed, !l.aside.IsZero() && time.Since(l.aside) < decide.Abandoned
	switch {
	case l.aside.IsZero():
		d := newDriver(c, l.Plan, AsSource, decide.RecoverSource(l.Plan.move(), append(l.journal.steps(), c.Notes.steps(l.Plan, AsSource)...)), recovery{s, l.Plan})
		d.journal = l.journal
		end, err := d.run(lifetime, lifetime)
		if err != nil {
			return nil, err
		}
		outcome, again = end.Outcome, end.Again
	case !again:
		err = l.journal.Remove()
	}
	c.Log.Info("recovered a move that an earlier agent had started", "move", l.Plan.ID, "pod", l.Plan.Pod.Name, "outcome", outcome, "again", again, "err", err)
	if again {
		p := l.Plan.next()
		next = &p
	}
	return next, err
}
