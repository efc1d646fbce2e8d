package admin

// Providers and roles that print as tables.
type (
	// ProviderList is a list of providers.
	ProviderList []Provider
	// ProviderDetail is one provider.
	ProviderDetail struct{ Provider }
	// RoleList is a list of roles.
	RoleList []Role
	// RoleDetail is one role.
	RoleDetail struct{ Role }
)
