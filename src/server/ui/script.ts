/** Enables the copy buttons. Over plain HTTP, browsers offer no clipboard API, so it selects the text instead. */
export const COPY_BUTTON_SCRIPT = `(() => {
  const status = document.getElementById('copied')
  const select = (code) => {
    const selection = getSelection()
    selection.selectAllChildren(code)
    return document.execCommand('copy')
  }
  const copy = async (code) => {
    try {
      await navigator.clipboard.writeText(code.textContent)
      return true
    } catch {
      return select(code)
    }
  }
  for (const figure of document.querySelectorAll('figure.code')) {
    const button = figure.querySelector('button')
    let timer
    button.hidden = false
    button.addEventListener('click', async () => {
      const done = await copy(figure.querySelector('code'))
      button.textContent = done ? 'Copied' : 'Selected'
      status.textContent = ''
      requestAnimationFrame(() => {
        status.textContent = done ? 'Copied to the clipboard.' : 'Selected: copy it with the keyboard.'
      })
      clearTimeout(timer)
      timer = setTimeout(() => {
        button.textContent = 'Copy'
        status.textContent = ''
      }, 2500)
    })
  }
})()`

/** Ignores the second click of a double click on a button. Its request could reach another replica than the first. */
export const SINGLE_SUBMIT_SCRIPT = `addEventListener('click', (event) => {
  if (event.detail > 1 && event.target.closest('form[method=post] button')) event.preventDefault()
})`

/**
 * While a page shows a running job, refetches the page every second and updates the `data-live` elements. A notice says
 * when the page is out of date. Screen readers announce only that notice and the end of the job.
 */
export const LIVE_JOB_SCRIPT = `(async () => {
  const notice = Object.assign(document.createElement('div'), { className: 'notice', role: 'alert' })
  const warn = (text, label) => {
    if (notice.isConnected && notice.textContent.startsWith(text)) return
    const link = Object.assign(document.createElement('a'), { href: location.href.split('#')[0], textContent: label })
    notice.replaceChildren(text, ' ', link)
    document.getElementById('main').prepend(notice)
  }
  while (document.querySelector('[data-running]')) {
    await new Promise((resolve) => setTimeout(resolve, 1000))
    if (document.hidden) continue
    const response = await fetch(location.href, { signal: AbortSignal.timeout(30000) }).catch(() => undefined)
    if (response?.status === 401)
      return warn('This page is out of date, because your session has expired or the mirror has restarted.', 'Sign in again')
    const text = response?.ok && (await response.text().catch(() => false))
    if (!text) {
      warn('This page is out of date, because its last update failed. It keeps trying.', 'Reload')
      continue
    }
    notice.remove()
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
