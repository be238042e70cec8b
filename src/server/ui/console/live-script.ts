/**
 * While a page has a running job, this fetches the page again every second and updates the elements with `data-live`. Screen
 * readers hear only the end.
 */
export const LIVE_SCRIPT = `(async () => {
  while (document.querySelector('[data-running]')) {
    await new Promise((resolve) => setTimeout(resolve, 1000))
    if (document.hidden) continue
    const text = await fetch(location.href).then((response) => response.ok && response.text()).catch(() => false)
    if (!text) continue
    const fresh = new DOMParser().parseFromString(text, 'text/html')
    const isOver = !fresh.querySelector('[data-running]')
    for (const element of document.querySelectorAll('[data-live]')) {
      const next = fresh.querySelector('[data-live="' + element.dataset.live + '"]')
      const keepsFocus = !isOver && element.contains(document.activeElement)
      if (next && !keepsFocus && !element.isEqualNode(next)) element.replaceWith(next)
    }
    if (isOver) {
      document.getElementById('copied').textContent = 'The job has ended.'
      return
    }
  }
})()`
