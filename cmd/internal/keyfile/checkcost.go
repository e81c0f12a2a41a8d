package keyfile

// CheckCost rejects a PKCS#12 file, or a part of one, whose key derivation exceeds the limits of Parse.
func CheckCost(name string, der []byte) error { return parseLimits.checkCost(name, der) }
