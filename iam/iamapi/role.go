package iamapi

// RoleARNPrefix and a role's name are its ARN.
const RoleARNPrefix = "arn:aws:iam::000000000000:role/"

// ProviderRequest describes an OpenID Connect provider completely.
type ProviderRequest struct {
	Issuer    string   `json:"issuer"`    // exactly the iss claim of its tokens
	Audiences []string `json:"audiences"` // a token must be for one of them
	// Keys is a JSON Web Key Set. Without it, nodes fetch KeysURL, or discover that from Issuer.
	Keys    string `json:"keys,omitempty"`
	KeysURL string `json:"keys_url,omitempty"`
	CA      string `json:"ca,omitempty"` // PEM; replaces the system's roots for those requests
	// KeepSessions lets existing sessions outlast this change. It is not stored.
	KeepSessions bool `json:"keep_sessions,omitempty"`
}

// Provider is a stored OpenID Connect provider.
type Provider struct {
	Name string `json:"name"`
	ProviderRequest
	Warnings []string `json:"warnings,omitempty"` // only in the answer to a put: the keys that are skipped
}

// RoleRequest describes a role completely. A token of Provider may act as User if it matches one
// of Subjects and all of Claims. One of the two lists may be empty.
type RoleRequest struct {
	Provider          string   `json:"provider"`
	User              string   `json:"user"`
	Subjects          []string `json:"subjects,omitempty"` // patterns with * and ?
	Claims            []Claim  `json:"claims,omitempty"`
	MaxSessionSeconds int64    `json:"max_session_seconds,omitempty"` // 900 to 43,200; 0 is 3,600
	KeepSessions      bool     `json:"keep_sessions,omitempty"`       // as in ProviderRequest
}

// Claim is a value that a token's claim must equal or, if it is a list, contain.
type Claim struct {
	Name  string `json:"name"` // dots lead into objects
	Value string `json:"value"`
	// Pattern makes * and ? in Value wildcards.
	Pattern bool `json:"pattern,omitempty"`
}

// Role is a stored role.
type Role struct {
	Name string `json:"name"`
	ARN  string `json:"arn"`
	RoleRequest
	Warnings []string `json:"warnings,omitempty"` // conditions that may not match as intended
}
