// The server writes version.js: the version of essaim from which this page was loaded.
export const VERSION: { release: string; protocol: string };
