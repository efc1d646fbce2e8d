// Package keys groups the leaves of encryption. It has no code of its own. Package sse encrypts bodies, and keyfile
// parses the files of the master key and the node key. The services that use them are in the top-level folder keys.
package keys
