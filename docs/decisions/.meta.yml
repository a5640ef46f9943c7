search: {exclude: true}
