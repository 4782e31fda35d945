package migrate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"
)

// A journal file is text in blocks of blockSize bytes. Each block is padded with spaces and ends with a newline:
//
//	drover journal 2 <bytes of the header> <its checksum>
//	{"role":...,"plan":...}                             as many blocks as needed
//	<checksum> {"n":0,"steps":["freeze",...],"at":...}  one block per record
//	zeros                                               space for more records
//
// Checksums are CRC-32C, in hexadecimal. A record's checksum also covers the header's, so a record is not valid in
// another journal. Everything but the records is synced before the file gets its name, and each record is synced before
// the next is written. So a power loss can tear only the last record. Its step did not run, and it is ignored.
const (
	journalVersion = 2
	// blockSize is the smallest unit that disks write, in bytes.
	blockSize = 512
	// preallocated is the number of records that a new journal has space for. More make the file grow.
	preallocated = 64
	// maxJournalSize limits a file that is read, in bytes. It has room for a plan and over 100,000 records.
	maxJournalSize = 64 << 20
)

const journalTitle = "drover journal %d %d %08x"

// errDamaged means that a journal differs from what was synced to disk.
var errDamaged = errors.New("the journal is damaged: the disk has lost or changed what it had confirmed; " +
	"its move stays as it is until the file is repaired or removed, see docs/operate/troubleshooting.md")

// header identifies the move that a journal belongs to.
type header struct {
	Role Role `json:"role"`
	Plan Plan `json:"plan"`
}

// record is what one call of Begin adds.
type record struct {
	N     int       `json:"n"` // how many steps were recorded before it
	Steps []string  `json:"steps"`
	At    time.Time `json:"at"`
}

func castagnoli(sum uint32, data []byte) uint32 {
	return crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), data)
}

// blocks returns how many blocks hold n bytes and a newline.
func blocks(n int) int { return n/blockSize + 1 }

// pad pads a text to whole blocks.
func pad(text []byte) []byte {
	padded := bytes.Repeat([]byte{' '}, blocks(len(text))*blockSize)
	copy(padded, text)
	padded[len(padded)-1] = '\n'
	return padded
}

// encode returns the content of the file, and sets the offset of the next record.
func (j *Journal) encode() ([]byte, error) {
	head, err := json.Marshal(header{j.Role, j.Plan})
	if err != nil {
		return nil, fmt.Errorf("encoding its plan: %w", err)
	}
	j.sum = castagnoli(0, head)
	content := append(pad(fmt.Appendf(nil, journalTitle, journalVersion, len(head), j.sum)), pad(head)...)
	for n, e := range j.entries {
		block, err := j.record(n, []string{e.Step}, e.At)
		if err != nil {
			return nil, err
		}
		content = append(content, block...)
	}
	j.at = int64(len(content))
	return append(content, make([]byte, preallocated*blockSize)...), nil
}

// record encodes a record as a block.
func (j *Journal) record(n int, steps []string, at time.Time) ([]byte, error) {
	text, err := json.Marshal(record{n, steps, at})
	if err != nil {
		return nil, fmt.Errorf("encoding a record: %w", err)
	}
	block := pad(fmt.Appendf(nil, "%08x %s", castagnoli(j.sum, text), text))
	if len(block) != blockSize {
		return nil, fmt.Errorf("a record of %d bytes does not fit in a block", len(text))
	}
	return block, nil
}

// decode parses the content of a file.
func (j *Journal) decode(content []byte) error {
	var version, size int
	title := content[:min(len(content), blockSize)]
	if _, err := fmt.Sscanf(string(title), journalTitle, &version, &size, &j.sum); err != nil {
		return fmt.Errorf("%w: it has no journal title", errDamaged)
	}
	if version != journalVersion {
		return fmt.Errorf("it has version %d, but this agent reads version %d: run the agent that wrote it until the move is over", version, journalVersion)
	}
	at := blockSize
	if !bytes.Equal(title, pad(fmt.Appendf(nil, journalTitle, version, size, j.sum))) || size < 0 || size > len(content) ||
		at+blocks(size)*blockSize > len(content) {
		return fmt.Errorf("%w: its title is corrupt", errDamaged)
	}
	head := content[at : at+size]
	var h header
	if castagnoli(0, head) != j.sum || !bytes.Equal(content[at:at+blocks(size)*blockSize], pad(head)) || json.Unmarshal(head, &h) != nil {
		return fmt.Errorf("%w: its plan is corrupt", errDamaged)
	}
	j.Role, j.Plan = h.Role, h.Plan
	at += blocks(size) * blockSize
	for n := 0; at < len(content); n++ {
		block := content[at:min(at+blockSize, len(content))]
		if !j.add(block) {
			if rest := content[at+len(block):]; !blank(rest) {
				return fmt.Errorf("%w: record %d is corrupt, and is not the last", errDamaged, n+1)
			}
			break
		}
		at += blockSize
	}
	j.at = int64(at)
	return nil
}

// add appends the record in a block, and reports whether the block was intact.
func (j *Journal) add(block []byte) bool {
	sum, text, ok := bytes.Cut(bytes.TrimRight(block, " \n"), []byte(" "))
	var r record
	if !ok || string(sum) != fmt.Sprintf("%08x", castagnoli(j.sum, text)) || !bytes.Equal(block, pad(bytes.TrimRight(block, " \n"))) ||
		json.Unmarshal(text, &r) != nil || r.N != len(j.entries) {
		return false
	}
	for _, s := range r.Steps {
		j.entries = append(j.entries, Entry{s, r.At})
	}
	return true
}

func blank(data []byte) bool { return len(bytes.TrimLeft(data, "\x00")) == 0 }
