import { fileURLToPath } from "node:url";
import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  resolve: { alias: { "@": fileURLToPath(new URL("src", import.meta.url)) } },
  build: {
    outDir: "../cloudless/console/pages",
    emptyOutDir: true,
    // The content security policy allows no fonts or scripts from data: URLs.
    assetsInlineLimit: 0,
    license: { fileName: "third-party-licenses.txt" },
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 700,
  },
});
