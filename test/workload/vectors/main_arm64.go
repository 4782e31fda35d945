// Command vectors keeps two threads in SVE code, and checks their registers. It prints "checked" again and again, or "FAILED".
package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"runtime"
)

// length returns the size of a vector in bytes.
func length() int

// hold loads two vectors and a predicate from in, counts down without a system call, and stores them at out.
func hold(in, out *byte, count int)

func main() {
	ballast := make([]byte, 80<<20) // enough for its writes to be tracked, which injects system calls
	for i := 0; i < len(ballast); i += 4096 {
		ballast[i] = 1
	}
	go check()
	check()
	runtime.KeepAlive(ballast)
}

func init() { runtime.LockOSThread() } // CRIU treats the main thread differently

func check() {
	const longest, count = 256, 20_000_000
	runtime.LockOSThread()
	size := length()
	for {
		in, out := make([]byte, 3*longest), make([]byte, 3*longest)
		rand.Read(in[:2*size+size/8])
		if hold(&in[0], &out[0], count); length() != size || !bytes.Equal(in, out) {
			fmt.Printf("FAILED with %d bytes, at first %d: %x became %x\n", length(), size, in, out)
		}
		fmt.Println("checked")
	}
}
