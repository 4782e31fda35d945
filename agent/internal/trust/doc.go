// Package trust manages credentials and keys: users, the encryption of Secrets, key rotation, and whether the mesh is strict.
// Package mesh enforces them.
//
// It may import the folders up to telemetry, in the order of docs/ARCHITECTURE.md.
package trust
