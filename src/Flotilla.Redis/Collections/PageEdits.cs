using System.Runtime.InteropServices;
using Flotilla.Data.Cache;

namespace Flotilla.Redis.Collections;

/// <summary>
/// The pages that one command edits in place, in the buffers of the cache, and the undo log that restores them
/// (docs/internals/collections.md). A <em>handle</em> is the position of a page in this class's list. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Edits are committed or undone before the replica does anything else. So no read, checkpoint, backup or snapshot sees an edit
/// that is not committed. Commands whose changes wait for later commands or for a decision edit copies instead.</item>
/// <item>Only the edits of <em>saved</em> pages are committed. All others are undone: those of a command that has failed or was refused,
/// of a collection that the command has replaced, and of a page that the command has copied since.</item>
/// <item>An edit in place has the same effect as an edit of a copy: on the records, the checksum and all limits. Replicas need this,
/// because it depends on a replica's checkpoints which pages have a buffer.</item>
/// </list>
/// </remarks>
internal sealed class PageEdits
{
    /// <summary>The handle of a page that cannot be edited in place.</summary>
    public const int NoHandle = -1;

    private const int MaxRetainedItems = 64;

    private readonly List<OpenPage> _pages = [];
    private readonly List<Edit> _undoLog = [];
    private readonly List<byte> _replacedBytes = []; // The bytes that each edit has replaced, in the order of the undo log.
    private byte[]? _tail; // Holds the bytes after an edit while they move.
    private int _editedCount;
    private int _savedCount;

    /// <summary>The pages that the command has opened.</summary>
    public ReadOnlySpan<OpenPage> Pages => CollectionsMarshal.AsSpan(_pages);

    /// <summary>The total length of the saved pages.</summary>
    public int SavedBytes { get; private set; }

    /// <summary>Whether a page can be edited in place. A longer page has a long element, and is stored in another way.</summary>
    public static bool Accepts(in ValueBuffer buffer) => Fits(in buffer, buffer.StoredBytes);

    /// <summary>Adds a page that this class <see cref="Accepts"/>, and returns its handle.</summary>
    public int Open(in ValueBuffer buffer)
    {
        _pages.Add(new OpenPage { Buffer = buffer, Length = buffer.StoredBytes });
        return _pages.Count - 1;
    }

    /// <summary>The bytes of a page. They are valid until its next edit.</summary>
    public ReadOnlyMemory<byte> BytesOf(int handle) => Pages[handle].Bytes;

    /// <summary>Replaces the bytes between two offsets. False if the page would become empty or too long; it is then unchanged.</summary>
    public bool TryReplace(int handle, int start, int end, ReadOnlySpan<byte> bytes)
    {
        ref var page = ref CollectionsMarshal.AsSpan(_pages)[handle];
        var length = page.Length - (end - start) + bytes.Length;
        if (!Fits(in page.Buffer, length))
        {
            return false;
        }

        Log(new Edit(handle, start, InsertedBytes: bytes.Length, ReplacedBytes: end - start));
        Splice(ref page, start, end, bytes);
        return true;
    }

    /// <summary>Saves some bytes of a page in the undo log. The caller then overwrites them.</summary>
    public void NoteOverwrite(int handle, int start, int length) => Log(new Edit(handle, start, length, length));

    /// <summary>Marks an edited page as part of the command's result.</summary>
    public void Save(int handle)
    {
        ref var page = ref CollectionsMarshal.AsSpan(_pages)[handle];
        page.IsSaved = true;
        _savedCount++;
        SavedBytes += page.Length;
    }

    /// <summary>Restores and forgets all pages.</summary>
    public void Undo()
    {
        if (_pages.Count > 0)
        {
            Restore(keepsSaved: false);
            Clear();
        }
    }

    /// <summary>Restores the pages that were not saved, and forgets all pages. The caller has committed the saved ones.</summary>
    public void EndCommit()
    {
        if (_editedCount > _savedCount)
        {
            Restore(keepsSaved: true);
        }

        Clear();
    }

    // An empty page is removed, and a page that is too long is split. Both need a copy.
    private static bool Fits(in ValueBuffer buffer, int length) => length is > 0 and <= Page.FullBytes && length <= buffer.Capacity;

    private void Log(in Edit edit)
    {
        ref var page = ref CollectionsMarshal.AsSpan(_pages)[edit.Handle];
        _undoLog.Add(edit);
        _replacedBytes.AddRange(page.Buffer.Span.Slice(edit.Start, edit.ReplacedBytes));
        _editedCount += page.IsEdited ? 0 : 1;
        page.IsEdited = true;
    }

    private void Restore(bool keepsSaved)
    {
        var replacedBytes = CollectionsMarshal.AsSpan(_replacedBytes);
        for (var i = _undoLog.Count - 1; i >= 0; i--)
        {
            var edit = _undoLog[i];
            ref var page = ref CollectionsMarshal.AsSpan(_pages)[edit.Handle];
            if (!keepsSaved || !page.IsSaved)
            {
                Splice(ref page, edit.Start, edit.Start + edit.InsertedBytes, replacedBytes[^edit.ReplacedBytes..]);
            }

            replacedBytes = replacedBytes[..^edit.ReplacedBytes];
        }
    }

    private void Splice(ref OpenPage page, int start, int end, ReadOnlySpan<byte> bytes)
    {
        var buffer = page.Buffer.Span;
        var growth = bytes.Length - (end - start);
        if (growth != 0)
        {
            // Two copies are faster than one between overlapping spans, which calls the C library.
            _tail ??= new byte[Page.FullBytes];
            var tail = _tail.AsSpan(0, page.Length - end);
            buffer[end..page.Length].CopyTo(tail);
            tail.CopyTo(buffer[(end + growth)..]);
            page.Length += growth;
        }

        bytes.CopyTo(buffer[start..]);
    }

    private void Clear()
    {
        var wasLong = _pages.Count + _undoLog.Count > MaxRetainedItems;
        _pages.Clear();
        _undoLog.Clear();
        _replacedBytes.Clear();
        _editedCount = 0;
        _savedCount = 0;
        SavedBytes = 0;
        if (wasLong)
        {
            _pages.TrimExcess();
            _undoLog.TrimExcess();
            _replacedBytes.TrimExcess();
        }
    }

    /// <summary>A page in a buffer of the cache.</summary>
    internal struct OpenPage
    {
        public ValueBuffer Buffer;

        /// <summary>The length of the page after the edits so far.</summary>
        public int Length;

        public bool IsEdited;

        /// <summary>Whether the page's edits must be committed.</summary>
        public bool IsSaved;

        public readonly ReadOnlyMemory<byte> Bytes => Buffer.ValueOf(Length);
    }

    private readonly record struct Edit(int Handle, int Start, int InsertedBytes, int ReplacedBytes);
}
