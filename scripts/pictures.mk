.PHONY: pictures
pictures: deps ## take the pictures of the docs anew, from a cluster that loses a node
	go test -tags extended -vet=off ./cmd/chancery -run 'TestConsole$$' -update-pictures
