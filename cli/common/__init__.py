"""What several commands share: options, the HTTP client, output and errors."""
