package translate

// CanSign reports whether Command builds a statement for a route pattern.
func CanSign(pattern string) bool { return routes[pattern] != nil }
