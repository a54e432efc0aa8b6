package batch

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/proto/api"
)

// uploadBytes is the size of a request with the files of several items. The items of a request start
// only when all of it has arrived, and it is repeated as a whole.
const uploadBytes = 32 << 20

// itemFiles are the files that each item has of its own. They are looked up once to check them and again
// to send them, so that only a number for each item stays in memory.
type itemFiles struct {
	*input
	flags       []fileFlag
	followLinks bool
	sizes       []int64 // about how large each item's tar is; set by addTo
}

// fileFlag is a value of --file that varies. It is split before it is filled, so that a name may have colons.
type fileFlag struct {
	pack.Source
	src, dst pattern.Pattern
}

// divideFiles divides the values of --file. own is nil if all are shared.
func divideFiles(in *input, values []string, followLinks bool) (own *itemFiles, shared []string, err error) {
	var flags []fileFlag
	for _, value := range values {
		f, err := parseFileFlag(in, value)
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("--file %s: %w", value, err)
		case f.src.Varies() || in.isTable && f.dst.Varies():
			flags = append(flags, f)
		case in.isTable:
			shared = append(shared, f.fill(pattern.Values{}).String())
		default:
			shared = append(shared, value)
		}
	}
	if flags != nil {
		own = &itemFiles{input: in, flags: flags, followLinks: followLinks}
	}
	return own, shared, nil
}

func parseFileFlag(in *input, value string) (f fileFlag, err error) {
	if f.Source, err = pack.Parse(value); err != nil {
		return f, err
	}
	if f.dst, err = in.parse(f.Dst, "{}"); err != nil {
		return f, err
	}
	if exists(f.Src) { // any braces are a part of its name
		f.src = pattern.ForLine(f.Src, "")
		return f, nil
	}
	if in.columns != nil && strings.Contains(f.Src, "{}") {
		return f, fmt.Errorf("{} stands for a line, but the input is a table: its columns are %s", pattern.List(in.columns))
	}
	f.src, err = in.parse(f.Src, "{}")
	return f, err
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func (f fileFlag) fill(v pattern.Values) pack.Source {
	return pack.Source{Src: f.src.Fill(v), Dst: f.dst.Fill(v), Mode: f.Mode}
}

// checkValues keeps an input that somebody else has written from sending more than the user has named.
func (f fileFlag) checkValues(v pattern.Values) (err error) {
	src := f.src.FillWith(v, func(value string) string {
		if value == "" { // data/{name} would be the whole directory
			err = fmt.Errorf("a cell for %s is empty", f.Src)
		}
		return value
	})
	if dir, _ := filepath.Split(f.src.Prefix()); err == nil && dir != "" && f.src.Varies() && !filepath.IsLocal("./"+src[len(dir):]) {
		return fmt.Errorf("%s is not inside %s: to allow any path, put all of it into the input", src, dir)
	}
	return err
}

// find looks up the files of one item.
func (f *itemFiles) find(index int) (*pack.Files, error) {
	found, values := pack.New(f.followLinks), f.record(index).Values
	for _, flag := range f.flags {
		if err := flag.checkValues(values); err != nil {
			return nil, err
		}
		if err := found.Add(flag.fill(values)); err != nil {
			return nil, err
		}
	}
	return found, found.CheckLimits()
}

// addTo checks that the files of all items can be sent, and announces them in the request. With digested, it
// reads them all, so that the cluster does not take a request with other files for a repetition.
func (f *itemFiles) addTo(ctx context.Context, e *cli.Env, request *api.BatchRequest, digested bool) error {
	const mostFaults = 10
	var faults []error
	warned, sum := false, sha256.New()
	fmt.Fprintln(sum, request.Task.FilesDigest)
	f.sizes = make([]int64, f.count())
	for i, r := range f.records {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		digest := ""
		found, err := f.find(i)
		if err == nil {
			err = found.CheckOutside(request.Task.Datasets)
		}
		if err == nil && digested {
			digest, err = found.Digest()
		} else if err == nil {
			err = found.CheckReadable()
		}
		if err != nil {
			if faults = append(faults, fmt.Errorf("--file for %s: %w", r, err)); len(faults) == mostFaults {
				return errors.Join(append(faults, errors.New("the files of any later items were not checked"))...)
			}
			continue
		}
		fmt.Fprintln(sum, digest)
		f.sizes[i] = found.TarBytes()
		if warnings := found.Warnings(); len(warnings) > 0 && !warned {
			warned = true
			e.Say("--file for %s, and perhaps for later ones: %s", cli.Printable(r.String()), strings.Join(warnings, "; "))
		}
	}
	if request.ItemFiles = true; digested {
		request.Task.FilesDigest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	}
	return errors.Join(faults...)
}

// send sends the files that a batch lacks, and tells sent how many items have theirs before each request. It is no
// error if the batch has ended meanwhile, because its results say why.
func (f *itemFiles) send(
	ctx context.Context, client *api.Client, b *api.Batch, say func(string, ...any), sent func(items int),
) error {
	for first := b.ItemFilesStored; first < len(f.sizes); {
		sent(first)
		count := inOneUpload(f.sizes[first:])
		err := whileStoreFails(ctx, say, func() error { return client.SendItemFiles(ctx, b.ID, first, count, f.write) })
		if errors.Is(err, &api.Problem{Code: api.CodeStale}) {
			return nil
		} else if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		first += count
	}
	return nil
}

func (f *itemFiles) write(index int, tar io.Writer) error {
	found, err := f.find(index)
	if err == nil {
		err = found.Write(tar)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", f.record(index), err)
	}
	return nil
}

// inOneUpload returns how many of the next tars go into one request, which is at least one.
func inOneUpload(sizes []int64) int {
	sizes, total := sizes[:min(len(sizes), api.MaxItemsPerUpload)], int64(0)
	if beyond := slices.IndexFunc(sizes, func(size int64) bool { total += size; return total > uploadBytes }); beyond >= 0 {
		return max(1, beyond)
	}
	return len(sizes)
}
