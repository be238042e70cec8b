/** The styles that the setup page adds to `BASE_CSS`. */
export const SETUP_PAGE_CSS = `
.head p,.note{max-width:none}
legend{font-size:.875rem;color:var(--soft)}
.choice{margin:0 0 1rem}
.setups div{border:1px solid var(--line);border-radius:10px;background:var(--raised);overflow:hidden}
.setups label{display:flex;align-items:baseline;gap:.75rem;padding:.6rem 1rem;font-size:1rem;cursor:pointer}
.setups label+label{border-top:1px solid var(--line)}
.setups label:has(:checked){background:var(--accent-soft)}
.setups label:has(:disabled){background:var(--code);color:var(--soft);cursor:not-allowed}
.setups input{flex:none;margin:0;accent-color:var(--accent)}
.setups span{display:grid;flex:1;align-items:baseline;gap:0 1rem}
.setups code{font-weight:600}
.steps{list-style:none;margin:0;padding:0;counter-reset:step}
.steps h2{display:flex;gap:.65rem}
.steps h2::before{counter-increment:step;content:counter(step);flex:none;width:1.6rem;height:1.6rem;border-radius:50%;background:var(--accent);color:var(--paper);font-size:.9375rem;line-height:1.6rem;text-align:center}
section{padding:1.5rem 0}
details{margin:0 0 .75rem}
summary{width:fit-content;color:var(--accent);cursor:pointer}
[open]>summary{margin-bottom:.75rem}
.choices{display:flex;flex-wrap:wrap;gap:0 2rem}
.fingerprint{padding-left:1rem;border-left:3px solid var(--accent);font-size:.9375rem}
.origins{list-style:none;margin:0 0 1rem;padding:0;border-top:1px solid var(--line)}
.origins li{display:flex;flex-wrap:wrap;justify-content:space-between;gap:0 2rem;padding:.6rem 0;border-bottom:1px solid var(--line)}
.origins span{color:var(--soft);font-size:.9375rem}
footer{padding-top:0}
footer nav{display:grid;gap:1.25rem 3rem;border-top:1px solid var(--line);padding:1.5rem 0}
footer h2{font-size:.875rem;color:var(--soft);font-weight:600;letter-spacing:0}
footer ul{display:flex;flex-wrap:wrap;gap:.25rem 1.5rem;list-style:none;margin:.4rem 0 0;padding:0}
@media (min-width:44rem){.setups span{grid-template-columns:1fr 9rem}}
@media (min-width:60rem){footer nav{grid-template-columns:1fr auto}}
`
