// Package secretfile reads join tokens, the node key and TLS key pairs from files, in the encodings that editors and shells save.
// Its errors never quote the content of a file.
package secretfile
