#!/usr/bin/env node
/** Runs the built client without koffi. */
// oxlint-disable no-unassigned-import
require("./hide-koffi.cjs");
require("../../../dist/adapters/cli/main.js");
