// Package domxml reads libvirt's XML as a tree, and edits it without changing any other byte.
package domxml
