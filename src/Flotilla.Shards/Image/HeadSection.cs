namespace Flotilla.Shards.Image;

/// <summary>
/// A piece of a checkpoint's metadata (<see cref="Head"/>) that later checkpoints probably contain unchanged, such as a page of idempotency
/// keys. Its ID lets these checkpoints reuse the stored bytes instead of writing them again.
/// </summary>
/// <param name="Id">Sections with equal IDs have equal content.</param>
/// <param name="Parts">The content, as byte strings that are encoded lazily. Each is valid until the next one is enumerated.</param>
public sealed record HeadSection(SectionId Id, IEnumerable<ReadOnlyMemory<byte>> Parts);

/// <summary>Identifies the content of a <see cref="HeadSection"/> within one process.</summary>
/// <param name="Source">A token that identifies an append-only sequence.</param>
/// <param name="From">Where the section begins in that sequence.</param>
/// <param name="To">Where the section ends.</param>
public readonly record struct SectionId(object Source, int From, int To);
