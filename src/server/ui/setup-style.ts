/** The styles that the setup page adds to `BASE_CSS`. */
export const SETUP_PAGE_CSS = `
h1{max-width:20ch;font-size:clamp(1.9rem,1.2rem + 3vw,3.1rem);line-height:1.12}
.intro{padding:clamp(1.5rem,5vw,3.5rem) 0 0}
.lead{margin:1.25rem 0 0;font-size:clamp(1.05rem,1rem + .4vw,1.25rem);color:var(--soft);max-width:60ch}
.lead:last-child{margin-bottom:2.5rem}
.lead code{color:var(--ink)}
.flow{margin:2.5rem 0 3rem}
.flow svg{display:block;width:100%;height:auto}
.flow .narrow{max-width:22rem;margin:0 auto}
.flow .wide{display:none}
.flow rect{fill:var(--raised);stroke:var(--line);stroke-width:1.5}
.flow .mirror>rect{stroke:var(--accent);stroke-width:2}
.flow text{fill:var(--soft);font-size:14px;text-anchor:middle}
.flow .title{fill:var(--ink);font-size:17px;font-weight:650}
.flow path{fill:none;stroke:var(--soft);stroke-width:1.5;stroke-linecap:round;stroke-linejoin:round}
.flow .safe path{stroke:var(--accent);stroke-width:2}
.flow .safe text,.flow .check text{fill:var(--accent)}
.flow .check rect{fill:var(--accent-soft);stroke:none}
.flow .check text{text-anchor:start;font-size:13.5px}
.flow .shield,.flow .tick{stroke:var(--accent);stroke-width:1.8}
.choices{display:flex;flex-wrap:wrap;gap:1rem 2rem;margin:1.5rem 0 1rem}
.about{color:var(--soft)}
.download{display:inline-block;padding:.5rem 1rem;border:1px solid var(--accent);border-radius:8px;font-weight:600;text-decoration:none}
.download:hover{background:var(--accent-soft)}
.fingerprint{padding-left:1rem;border-left:3px solid var(--accent);font-size:.9375rem}
.origins{list-style:none;margin:0 0 1rem;padding:0;border-top:1px solid var(--line)}
.origins li{display:flex;flex-wrap:wrap;justify-content:space-between;gap:0 2rem;padding:.6rem 0;border-bottom:1px solid var(--line)}
.origins span{color:var(--soft);font-size:.9375rem}
footer nav{display:grid;gap:1.25rem 3rem;border-top:1px solid var(--line);padding:2rem 0 1.5rem}
footer h2{font-size:.875rem;color:var(--soft);font-weight:600;letter-spacing:0}
footer ul{display:flex;flex-wrap:wrap;gap:.25rem 1.5rem;list-style:none;margin:.4rem 0 0;padding:0}
@media (min-width:44rem){.flow .narrow{display:none}.flow .wide{display:block}}
.choice{margin:0}
.choice legend{font-size:.875rem;color:var(--soft)}
@media (min-width:60rem){footer nav{grid-template-columns:1fr auto}}
`
