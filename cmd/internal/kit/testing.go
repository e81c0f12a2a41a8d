package kit

// WeakenEncryptionForTests makes this process write kits whose passphrase is cheap to guess. It saves
// a test about a second each time a kit is read or written.
func WeakenEncryptionForTests() { workFactor = 2 }
