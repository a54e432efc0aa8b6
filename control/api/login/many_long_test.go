//go:build long

package login_test

func init() { manyLogins = 100_000 }
