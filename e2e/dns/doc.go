// Package dns tests nodes that know each other by host names, while the name servers fail and the
// names move. Each test has its own network and mount namespaces, name servers and resolv.conf.
package dns
