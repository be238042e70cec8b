import type { HclValue } from './value.ts'

type Member = () => HclValue

/**
 * An object with a member for each entry of `source`, which is created on first use. Each of thousands of units may
 * open the same large object, and read one member.
 */
export class SparseHclObject<T> extends Map<string, Member> {
  readonly #source: ReadonlyMap<string, T>
  readonly #createMember: (entry: T) => Member

  constructor(source: ReadonlyMap<string, T>, createMember: (entry: T) => Member) {
    super()
    this.#source = source
    this.#createMember = createMember
  }

  override get size(): number {
    return this.#source.size
  }

  override has(name: string): boolean {
    return this.#source.has(name)
  }

  override get(name: string): Member | undefined {
    const entry = this.#source.get(name)
    return entry === undefined ? undefined : this.#getOrCreate(name, entry)
  }

  override keys(): MapIterator<string> {
    return this.#source.keys()
  }

  override *values(): MapIterator<Member> {
    for (const [, member] of this) yield member
  }

  override *entries(): MapIterator<[string, Member]> {
    for (const [name, entry] of this.#source) yield [name, this.#getOrCreate(name, entry)]
  }

  override [Symbol.iterator](): MapIterator<[string, Member]> {
    return this.entries()
  }

  override forEach(visit: (member: Member, name: string, object: Map<string, Member>) => void): void {
    for (const [name, member] of this) visit(member, name, this)
  }

  #getOrCreate(name: string, entry: T): Member {
    const member = super.get(name) ?? this.#createMember(entry)
    this.set(name, member)
    return member
  }
}
