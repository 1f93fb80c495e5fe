# A tag such as v0.2.0 publishes the packages and the image of that version.
name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: read}

jobs:
  test:
    uses: ./.github/workflows/test.yml
  nightly:
    uses: ./.github/workflows/nightly.yml
  release:
    needs: [test, nightly]
    permissions: {contents: write, packages: write}
    runs-on: ubuntu-24.04
    env: {GH_TOKEN: "${{ github.token }}"}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true, cache-dependency-path: "**/go.sum"}
      # An untracked file in the checkout would stamp the build as dirty.
      - name: Take the notes from the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '
            /^## / { on = $2 == version; found += on; next }
            on
            END { exit !found }' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
      - run: deploy/dist.sh
      - name: Check that the programs have the version of the tag
        run: test -f "dist/lookupd-${GITHUB_REF_NAME#v}-linux-amd64.tar.gz"
      - name: Publish the image
        run: |
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          image=ghcr.io/$GITHUB_REPOSITORY:${GITHUB_REF_NAME#v}
          for arch in amd64 arm64; do
            GOARCH=$arch deploy/image.sh "$image-$arch"
            docker push "$image-$arch"
          done
          docker manifest create "$image" "$image-amd64" "$image-arm64"
          docker manifest push "$image"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" dist/*
      # Go finds a version of the module in discovery/ by this tag.
      - run: git tag "discovery/$GITHUB_REF_NAME" && git push origin "discovery/$GITHUB_REF_NAME"
