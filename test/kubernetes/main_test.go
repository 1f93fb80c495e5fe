package kubernetes_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/test/kubernetes/sandbox"
	"github.com/lookupd/lookupd/test/lab"
)

var release = flag.String("release", "", "commit of the release whose chart and image are upgraded")

var (
	checkout string // the absolute path of the repository
	cluster  *sandbox.Cluster
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if checkout, err = filepath.Abs("../.."); err != nil {
		log.Fatal(err)
	}
	sandbox.Main(sandbox.Config{
		Bin:     filepath.Join(checkout, "bin/kubernetes"),
		Prepare: prepare,
		Run: func(c *sandbox.Cluster) int {
			cluster = c
			return m.Run()
		},
	})
}

// prepareScript builds the images, and leaves none of them in Docker. Those of lookupd come from each version's own
// image.sh. It also puts lookupctl into the directory tools, and the release's source into the directory release.
const prepareScript = `
export CGO_ENABLED=0
save() { docker save --output "$1.tar" "$2"; docker rmi "$2"; }
# image FILE NAME COMMAND packs the programs of the directory FILE.
image() { tar -C "$1" -c . | docker import --change "CMD [\"$3\"]" --change "USER 65532" - "$2"; save "$1" "$2"; }

image pause "$PAUSE_IMAGE" /pause
image nsqd test.invalid/nsqd:1 /nsqd

current=registry.example.com/lookupd:$(sed -n 's/^appVersion: //p' "$CHECKOUT/deploy/helm/lookupd/Chart.yaml")
"$CHECKOUT/deploy/image.sh" "$current"
save current "$current"
install -D "$CHECKOUT/bin/image/root/lookupctl" tools/lookupctl

mkdir release
git -c safe.directory="$CHECKOUT" -C "$CHECKOUT" archive "$RELEASE" | tar -x -C release
release/deploy/image.sh registry.example.com/lookupd:release
save release registry.example.com/lookupd:release
`

func prepare(dir string) error {
	if *release == "" {
		return errors.New("-release is missing: run 'make test-kubernetes'")
	}
	pause := lab.Program{Name: "pause", Module: "test/kubernetes", Package: "./pause"}
	for _, p := range []lab.Program{pause, lab.NSQCommand("nsqd")} {
		if _, err := lab.Build(context.Background(), filepath.Join(dir, p.Name), p); err != nil {
			return err
		}
	}
	cmd := exec.Command("sh", "-exc", prepareScript)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CHECKOUT="+checkout, "RELEASE="+*release, "PAUSE_IMAGE="+sandbox.PauseImage)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the images: %w\n%s", err, out)
	}
	return nil
}
