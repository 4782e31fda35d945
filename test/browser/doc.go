// Package browser runs `drover ui` and drives it in Chromium. Its own tests use generated meshes; test/host uses a real one.
//
// Its files have the build tag root, because make check must work without Chromium.
package browser
