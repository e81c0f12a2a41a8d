package pki

// policyExtensions are certificatePolicies, policyMappings, policyConstraints and inhibitAnyPolicy.
var policyExtensions = []string{extPolicies, "2.5.29.33", "2.5.29.36", "2.5.29.54"}
