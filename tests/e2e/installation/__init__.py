"""Install, upgrade and remove the chart and the Debian package."""
