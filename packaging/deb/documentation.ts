/**
 * The files and directories that the package installs in `/usr/share/doc/ciruela`: the manual, and the files to which it
 * refers. They keep their paths from the repository, so that the manual's links work.
 */
export const DOCUMENTATION_PATHS = [
  "CHANGELOG.md",
  "CONTRIBUTING.md",
  "SECURITY.md",
  "docs",
  "examples",
  "packaging/kubernetes",
  "packaging/nginx",
  "packaging/pipelines",
  "packaging/prometheus",
  "readers/ciruela-reader.d.ts",
  "readers/ciruela-reader.js",
  "readers/ciruela_reader.py",
];
