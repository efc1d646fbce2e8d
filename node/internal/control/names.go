package control

import "objstore/internal/ident"

// NodeNames lets the admin API name the nodes that an answer mentions by number. It asks no other node.
func (s *Service) NodeNames() ident.NodeNames { return s.deps.Source.View().NodeNames() }
