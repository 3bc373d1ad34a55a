namespace Flotilla.Shards.Image;

/// <summary>Parts of a <see cref="Head"/> that later heads probably have too, so that they are written only once.</summary>
/// <param name="Id">Sections with equal ids have equal parts.</param>
/// <param name="Parts">They are encoded only when they are enumerated. Each is valid until the next one.</param>
public sealed record HeadSection(SectionId Id, IEnumerable<ReadOnlyMemory<byte>> Parts);

/// <summary>Names the content of a <see cref="HeadSection"/>, within one process.</summary>
/// <param name="Source">Stands for a sequence that only grows.</param>
/// <param name="From">Where the section begins in it.</param>
/// <param name="To">Where the section ends.</param>
public readonly record struct SectionId(object Source, int From, int To);
