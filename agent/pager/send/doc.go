// Package send is the source side of a memory transfer. It decides which pages to send and how to encode them.
//
// The sender mirrors the target's state: the slot of each page, and the content hash and reference count of each slot. An
// unchanged page costs nothing. A page whose content the target already has, such as a copy made by fork or memory that two
// processes share, costs only a reference. Unreferenced slots are reused, so the target stores no more than the pod's distinct
// pages. For a changed page, the hash shows which KiB blocks changed, and only those are sent. For a page that changes often,
// the sender also caches the last content and sends only the changed bytes.
package send
