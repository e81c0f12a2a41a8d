propose_again() {
	refused proposal chancery principal add releaser --role operator
	PROPOSAL=$(chancery proposal list -o name)
}
