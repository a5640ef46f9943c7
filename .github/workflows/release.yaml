# A tag such as v0.11.2 publishes the release, if `make test-all` passes.
# docs/releasing.md lists the repository's settings for it.
# Each job has only the permissions that it needs, and can be repeated by itself.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}
concurrency: release-${{ github.ref }}
defaults:
  run:
    shell: bash  # with pipefail
jobs:
  runner:
    runs-on: ubuntu-24.04
    steps:
      - name: Fail at once if no machine can run `make test-all`
        run: |
          if [ "${SELF_HOSTED,,}" != true ]; then
            echo "::error::A release needs 'make test-all' on a self-hosted runner. Register one," \
              "set the repository's variable SELF_HOSTED to true (docs/testing.md), and repeat this workflow."
            exit 1
          fi
        env:
          SELF_HOSTED: ${{ vars.SELF_HOSTED }}

  test:
    needs: runner
    uses: ./.github/workflows/test.yaml
    permissions:
      contents: read

  docs:
    needs: runner
    runs-on: ubuntu-24.04
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      - run: make docs PYTHON=python3.11
      - uses: actions/upload-pages-artifact@v4
        with: {path: build/site, retention-days: 30}

  publish:
    needs: [test, docs]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    outputs:
      registry: ${{ steps.login.outputs.registry }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      # Helm is already installed
      - run: sudo apt-get update && sudo apt-get install --yes debhelper debian-archive-keyring mmdebstrap skopeo
      - id: login
        name: Log in to GitHub's registry
        run: |
          : "${REGISTRY_HOST:?set this variable of the repository, as docs/releasing.md says, and repeat the job}"
          registry=$REGISTRY_HOST/${GITHUB_REPOSITORY_OWNER,,}
          skopeo login "$REGISTRY_HOST" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY_HOST" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          echo "registry=$registry" >>"$GITHUB_OUTPUT"
        env:
          REGISTRY_HOST: ${{ vars.REGISTRY_HOST }}
          TOKEN: ${{ github.token }}
      - run: make publish PYTHON=python3.11 VERSION="${GITHUB_REF_NAME#v}"
        env:
          REGISTRY: ${{ steps.login.outputs.registry }}
          SOURCE: ${{ github.server_url }}/${{ github.repository }}
          BUILDER: ${{ github.server_url }}/${{ github.workflow_ref }}
      - uses: actions/upload-artifact@v4
        with: {name: dist, path: dist, compression-level: 0}

  attest:
    needs: publish
    if: ${{ !github.event.repository.private }}  # most plans have no attestations for private repositories
    runs-on: ubuntu-24.04
    permissions:
      attestations: write
      contents: read
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with: {name: dist}
      - run: cat SHA256SUMS DIGESTS >subjects
      - uses: actions/attest-build-provenance@v3
        with: {subject-checksums: subjects}

  release:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with: {name: dist, path: dist}
      - name: Create the release page
        run: |
          tag=$GITHUB_REF_NAME url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY
          gh release create "$tag" --verify-tag --title "$tag" --prerelease="$PRERELEASE" --notes-file - dist/* <<END
          [Changes]($url/blob/$tag/CHANGELOG.md) · [Installation]($url/blob/$tag/docs/install.md#from-a-release)

              helm install vyos-cluster oci://$REGISTRY/vyos-cluster --version ${tag#v} --namespace vyos-cluster --create-namespace

          Or, without Helm:

              kubectl apply -f $url/releases/download/$tag/install.yaml
          END
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          REGISTRY: ${{ needs.publish.outputs.registry }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}

  site:
    needs: release
    if: ${{ !contains(github.ref_name, '-') }}
    runs-on: ubuntu-24.04
    permissions:
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
