// Package paging stores the memory of incoming pods, and runs the pagers that load it after they resume.
package paging
