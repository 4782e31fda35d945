// Applies the saved theme before the first paint. A module would run too late for that.
document.documentElement.dataset.theme = localStorage.getItem('theme') ?? 'system';
