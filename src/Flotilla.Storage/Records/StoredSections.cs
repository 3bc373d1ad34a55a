using Flotilla.Machines.Disk;
using Flotilla.Shards.Image;

namespace Flotilla.Storage.Records;

/// <summary>
/// Remembers which sections of a replica's head are already in RocksDB, so that the next checkpoint writes only those that have
/// changed. Immutable.
/// <para>The <i>head</i> is a replica's state other than its records. A <i>section</i> is a piece of the head, such as a page of
/// idempotency keys. Each section is stored as RocksDB values called <i>parts</i>.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Each part has a number, and a list gives their order. One commit writes the list and the new parts, and deletes all others.</item>
/// <item>Only the parts of a commit that succeeded in this process are reused. After a start or a failed commit, all sections are
/// written again.</item>
/// </list>
/// </remarks>
internal sealed class StoredSections
{
    private readonly Dictionary<SectionId, (List<ulong> Numbers, long Bytes)> _sections = [];

    /// <summary>The bytes of all parts.</summary>
    public long Bytes => _sections.Values.Sum(static section => section.Bytes);

    /// <summary>The parts of all sections of a store, in order.</summary>
    public static IEnumerable<byte[]> Read(IRecordDisk disk, uint store) => NumbersOf(disk, store).Select(number =>
        disk.Find(RecordFormat.SectionKey(store, number)) ?? throw new DamagedRecordsException("A part of a checkpoint is missing."));

    /// <summary>
    /// Replaces the sections of a store. <paramref name="previous"/> is the result of the store's last commit, or null if that is unknown.
    /// The sections that it has are not written again.
    /// </summary>
    public static StoredSections Write(
        IRecordDisk disk, IDiskBatch batch, uint store, IReadOnlyList<HeadSection> sections, StoredSections? previous)
    {
        var next = new StoredSections();

        // Keep the sections that are already on disk.
        foreach (var section in sections)
        {
            if (previous is not null && previous._sections.TryGetValue(section.Id, out var kept))
            {
                next._sections.Add(section.Id, kept);
            }
        }

        // Delete all other parts.
        var storedNumbers = NumbersOf(disk, store);
        var keptNumbers = next._sections.Values.SelectMany(static section => section.Numbers);
        foreach (var obsoleteNumber in storedNumbers.Except(keptNumbers).Order())
        {
            batch.Delete(RecordFormat.SectionKey(store, obsoleteNumber));
        }

        // Write the new sections, under part numbers that are not in use.
        var lastNumber = storedNumbers.DefaultIfEmpty().Max();
        foreach (var section in sections.Where(section => !next._sections.ContainsKey(section.Id)))
        {
            var numbers = new List<ulong>(1);
            var bytes = 0L;
            foreach (var part in section.Parts)
            {
                lastNumber++;
                numbers.Add(lastNumber);
                batch.Put(RecordFormat.SectionKey(store, lastNumber), part.Span);
                bytes += part.Length;
            }

            next._sections.Add(section.Id, (numbers, bytes));
        }

        // Write the list that gives the order of the parts.
        if (sections.Count > 0)
        {
            ulong[] order = [.. sections.SelectMany(section => next._sections[section.Id].Numbers)];
            batch.Put(RecordFormat.SectionListKey(store), RecordFormat.Encode(order));
        }
        else if (storedNumbers.Count > 0)
        {
            batch.Delete(RecordFormat.SectionListKey(store));
        }

        return next;
    }

    private static List<ulong> NumbersOf(IRecordDisk disk, uint store) =>
        RecordFormat.ReadNumbers(disk.Find(RecordFormat.SectionListKey(store)));
}
