// Package packaging tests each way to install drover on a minimal Debian or Ubuntu without a compiler: the Debian packages,
// go install, and the arm64 package under qemu-user. The system is a directory made by mmdebstrap, so nothing is installed
// on this machine. The tests need root and an apt mirror: run make test-package.
package packaging
