//go:build !linux

package devcluster

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// A cluster runs only on Linux. The package compiles elsewhere so that ecsctl has the same flags
// on every system.

func startDetached(int, *exec.Cmd) error                        { return errors.ErrUnsupported }
func kill(int, syscall.Signal) error                            { return errors.ErrUnsupported }
func tryLock(*os.File) error                                    { return errors.ErrUnsupported }
func cleanEngine(context.Context, string, string, string) error { return errors.ErrUnsupported }
func pingEngine(context.Context, string) error                  { return errors.ErrUnsupported }
