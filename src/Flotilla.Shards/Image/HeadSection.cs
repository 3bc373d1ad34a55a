namespace Flotilla.Shards.Image;

/// <summary>Parts of a <see cref="Head"/> that later heads probably have too, so that they are written only once.</summary>
/// <param name="Id">Sections with equal ids have equal parts.</param>
/// <param name="Parts">The parts, which are encoded lazily. Each is valid until the next one is enumerated.</param>
public sealed record HeadSection(SectionId Id, IEnumerable<ReadOnlyMemory<byte>> Parts);

/// <summary>Identifies the content of a <see cref="HeadSection"/> within one process.</summary>
/// <param name="Source">A token that identifies an append-only sequence.</param>
/// <param name="From">Where the section begins in that sequence.</param>
/// <param name="To">Where the section ends.</param>
public readonly record struct SectionId(object Source, int From, int To);
