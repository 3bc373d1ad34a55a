using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Access;

/// <summary>
/// The cluster's users and permissions (the <i>document</i>), split into up to <see cref="Count"/> pages so that a change replicates only
/// the pages that it touches. A hash of a name selects its page, and each page has its own version. Immutable.
/// </summary>
/// <remarks>
/// <para>The document's version is the sum of its pages' versions. A change raises the version of each page that it replaces by one, so the
/// version after a change, minus the number of replaced pages, is the version on which the change was based.</para>
/// <para>Before format level 6 (a version of the cluster's data formats), the document was not split. Such a document is page 0.</para>
/// <para>A snapshot holds the whole document, and a log entry holds the pages that a change replaces. Both use this format:</para>
/// <code>
/// document = 0xFF  count × (number  version  content:bytes), numbers ascending     since format level 6
///          | the content of page 0, which never begins with 0xFF                   page 0 alone
/// </code>
/// </remarks>
public sealed class AccessPages
{
    /// <summary>The number of pages. It must never change.</summary>
    public const int Count = 257;

    /// <summary>The longest change, in bytes: some pages of ordinary length, or two of the longest.</summary>
    public const int MaxChangeBytes = 512 * 1024;

    private const byte PagedFormat = 0xFF;

    private readonly AccessPage?[] _pages;

    private AccessPages(AccessPage?[] pages)
    {
        _pages = pages;
        Version = pages.Aggregate(0UL, static (sum, page) => sum + (page?.Version ?? 0));
    }

    /// <summary>No page.</summary>
    public static AccessPages Empty { get; } = new(new AccessPage?[Count]);

    /// <summary>The sum of the versions; 0 before the first change.</summary>
    public ulong Version { get; }

    /// <summary>The pages that exist, in order.</summary>
    public IEnumerable<AccessPage> Present => Version == 0 ? [] : _pages.OfType<AccessPage>();

    /// <summary>The version of each page up to the last one that exists; 0 for a missing one.</summary>
    public ImmutableArray<ulong> Versions =>
        [.. _pages.Take(Array.FindLastIndex(_pages, static page => page is not null) + 1).Select(static page => page?.Version ?? 0)];

    /// <summary>A page; null if it does not exist.</summary>
    public AccessPage? this[int number] => _pages[number];

    /// <summary>The page that holds the data for a name: 1 to <see cref="Count"/> - 1. This mapping must never change.</summary>
    public static int NumberFor(string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        var hash = new StableHash(0);
        foreach (var c in name)
        {
            hash.Add(c);
        }

        return 1 + (int)(hash.Value % (Count - 1));
    }

    /// <summary>Combines these pages with others, keeping the newer page of each number. Returns this object if nothing changed.</summary>
    public AccessPages With(IEnumerable<AccessPage> others)
    {
        ArgumentNullException.ThrowIfNull(others);
        AccessPage?[]? merged = null; // A copy of _pages, made when the first page changes.
        foreach (var page in others)
        {
            var known = (merged ?? _pages)[page.Number];
            if (known is null || page.CompareTo(known) > 0)
            {
                merged ??= [.. _pages];
                merged[page.Number] = page;
            }
        }

        return merged is null ? this : new AccessPages(merged);
    }

    /// <summary>The pages that are newer than the others' or missing there.</summary>
    public IEnumerable<AccessPage> NewerThan(AccessPages others) =>
        Present.Where(page => page.Version > (others[page.Number]?.Version ?? 0));

    /// <summary>Whether each page here has at least the version in a list (see <see cref="Versions"/>).</summary>
    public bool Cover(ImmutableArray<ulong> versions)
    {
        for (var i = 0; i < versions.Length; i++)
        {
            if ((_pages[i]?.Version ?? 0) < versions[i])
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Whether each page here has at most the version in a list (see <see cref="Versions"/>).</summary>
    public bool AreCoveredBy(ImmutableArray<ulong> versions) =>
        Present.All(page => page.Number < versions.Length && page.Version <= versions[page.Number]);

    /// <summary>Writes pages as a document.</summary>
    public static byte[] Write(IReadOnlyCollection<AccessPage> pages)
    {
        ArgumentNullException.ThrowIfNull(pages);
        var to = new EncodedWriter(pages.Sum(static page => page.Content.Length + 16) + 8);
        to.Byte(PagedFormat);
        to.Varint((uint)pages.Count);
        foreach (var page in pages.OrderBy(static page => page.Number))
        {
            to.Varint((uint)page.Number);
            to.Varint(page.Version);
            to.Bytes(page.Content.Span);
        }

        return to.ToArray();
    }

    /// <summary>Writes the whole document. If only page 0 exists, the result is its bare content, which earlier releases read.</summary>
    public ReadOnlyMemory<byte> Write()
    {
        // The document's version is the sum over all pages, so it equals that of page 0 only if there is no other page.
        return _pages[0] is { } pageZero && pageZero.Version == Version ? pageZero.Content : Write([.. Present]);
    }

    /// <summary>Reads the pages of a document; null if it is malformed.</summary>
    /// <param name="version">The document's version. Only used for a document that is just page 0, which stores no version.</param>
    /// <param name="document">Any bytes.</param>
    public static IReadOnlyList<AccessPage>? Read(ulong version, ReadOnlyMemory<byte> document)
    {
        if (!AreNamedIn(document))
        {
            return version == 0 || document.Length > AccessPage.MaxContentBytes ? null : [AccessPage.Of(0, version, document.Span)];
        }

        try
        {
            var from = new EncodedReader<MalformedBodyException>(document[1..]);
            var pages = new AccessPage[from.Varint(Count)];
            for (var i = 0; i < pages.Length; i++)
            {
                var number = (int)from.Varint(Count - 1);
                var pageVersion = from.Varint(ulong.MaxValue);
                var content = from.Bytes();
                var isInOrder = i == 0 || number > pages[i - 1].Number;
                from.Require(
                    pageVersion > 0 && content.Length <= AccessPage.MaxContentBytes && isInOrder,
                    "a page of users has no version, is too long or out of order");
                pages[i] = AccessPage.Of(number, pageVersion, content.Span);
            }

            return from.Remaining == 0 ? pages : null;
        }
        catch (MalformedBodyException)
        {
            return null;
        }
    }

    /// <summary>The longest prefix of these pages that fits into one change (<see cref="MaxChangeBytes"/>).</summary>
    public static IReadOnlyList<AccessPage> Part(IEnumerable<AccessPage> pages)
    {
        const int headerBytes = 16; // An upper bound for the header of the change, and for that of each page.
        var space = MaxChangeBytes - headerBytes;
        var fitting = new List<AccessPage>();
        foreach (var page in pages)
        {
            space -= page.Content.Length + headerBytes;
            if (space < 0)
            {
                break;
            }

            fitting.Add(page);
        }

        return fitting;
    }

    /// <summary>
    /// Whether a document has the format with numbered pages. Otherwise it is only the content of page 0, the format before level 6.
    /// </summary>
    public static bool AreNamedIn(ReadOnlyMemory<byte> document) => !document.IsEmpty && document.Span[0] == PagedFormat;

    /// <summary>The version that a document of this version has after a change, which raises each page by one.</summary>
    public static ulong VersionAfter(ulong version, ReadOnlyMemory<byte> change)
    {
        if (!AreNamedIn(change))
        {
            return version + 1; // The change replaces page 0 only.
        }

        var changedPages = Read(version, change)?.Count ?? 0; // A malformed change replaces nothing.
        return version + (ulong)changedPages;
    }
}
