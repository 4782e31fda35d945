// Package bpf loads small BPF programs that read the running kernel's structures, whatever its version. Its subpackages use
// them for information that no system call provides quickly enough.
package bpf

import (
	"fmt"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
)

// Kernel caches the kernel's BTF types. They take several MiB, so discard it once the programs are loaded. The zero value is
// ready to use.
type Kernel struct {
	types btf.Cache
	err   error // from the first field that was not found
}

// Read returns instructions that follow a chain of pointers from the register from, and load the last field into the register
// to. Fields are named like "file.f_inode". If a field doesn't exist, Load fails.
func (k *Kernel) Read(to, from asm.Register, fields ...string) (code asm.Instructions) {
	for _, name := range fields {
		at, size := k.Field(name)
		code, from = append(code, asm.LoadMem(to, from, at, size)), to
	}
	return code
}

// Field returns the offset and size of a field such as "file.f_inode" or "file.f_path.dentry". If it doesn't exist, Load fails.
func (k *Kernel) Field(name string) (at int16, size asm.Size) {
	at, size, err := k.find(name)
	if err != nil && k.err == nil {
		k.err = fmt.Errorf("looking for the kernel's %s: %w", name, err)
	}
	return at, size
}

// Has reports whether a field exists.
func (k *Kernel) Has(name string) bool {
	_, _, err := k.find(name)
	return err == nil
}

func (k *Kernel) find(name string) (at int16, _ asm.Size, err error) {
	types, err := k.types.Kernel()
	if err != nil {
		return 0, 0, err
	}
	structure, path, _ := strings.Cut(name, ".")
	var in *btf.Struct
	if err := types.TypeByName(structure, &in); err != nil {
		return 0, 0, err
	}
	m := btf.Member{Type: in}
	for field := range strings.SplitSeq(path, ".") {
		inner, has := member(m.Type, field)
		if !has {
			return 0, 0, btf.ErrNotFound
		}
		m.Type, m.Offset = inner.Type, m.Offset+inner.Offset
	}
	bytes, err := btf.Sizeof(m.Type)
	if bytes == asm.Word.Sizeof() {
		return int16(m.Offset.Bytes()), asm.Word, err
	}
	return int16(m.Offset.Bytes()), asm.DWord, err
}

// member finds a field, including one inside an anonymous struct or union.
func member(in btf.Type, field string) (_ btf.Member, has bool) {
	var members []btf.Member
	switch in := btf.UnderlyingType(in).(type) {
	case *btf.Struct:
		members = in.Members
	case *btf.Union:
		members = in.Members
	}
	for _, m := range members {
		if m.Name == field {
			return m, true
		}
		if inner, has := member(m.Type, field); has && m.Name == "" {
			inner.Offset += m.Offset
			return inner, true
		}
	}
	return btf.Member{}, false
}

// Load loads a program that traces a function or an iterator of the kernel. The caller closes it.
func (k *Kernel) Load(name string, as ebpf.AttachType, at string, code asm.Instructions) (*ebpf.Program, error) {
	if k.err != nil {
		return nil, k.err
	}
	loaded, err := ebpf.NewCollectionWithOptions(&ebpf.CollectionSpec{Programs: map[string]*ebpf.ProgramSpec{name: {
		Name: name, Type: ebpf.Tracing, AttachType: as, AttachTo: at, Instructions: code,
		License: "Dual MIT/GPL", // of the instructions; the kernel lets only GPL-compatible programs read its structures
	}}}, ebpf.CollectionOptions{Cache: &k.types})
	if err != nil {
		return nil, fmt.Errorf("loading a program for %s: %w", at, err)
	}
	return loaded.DetachProgram(name), nil
}
