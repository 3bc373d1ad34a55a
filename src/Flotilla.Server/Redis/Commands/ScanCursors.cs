using System.Buffers.Binary;
using Flotilla.Node;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// The cursors of scans in progress. A scan continues at a key, but Redis clients expect a number, so a node picks a number and tells all
/// nodes which key it stands for. Nodes keep the newest cursors. An unknown cursor is an error, never the end of a scan. Thread-safe.
/// </summary>
internal sealed class ScanCursors
{
    /// <summary>How long to wait for a cursor from another node, because the client may arrive before the broadcast does.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(1);

    // The note that announces a cursor to all nodes consists of the new cursor, the previous cursor of the same scan, and the key.
    private const int HeadBytes = 2 * sizeof(long);

    // The largest integer that JavaScript represents exactly.
    private const long MaxCursor = (1L << 53) - 1;

    private readonly Lock _lock = new();

    // A fast listing leaves many used cursors behind. They must not displace the cursor at which a slow listing waits.
    private readonly CursorCache _waiting = new(); // Cursors from which no scan has continued yet.
    private readonly CursorCache _used = new(); // Cursors from which a scan has continued. A client may still repeat that request.
    private TaskCompletionSource? _nextAdded; // Completes when the next cursor is stored; null if nobody waits for one.

    /// <summary>Makes a cursor for the key that the next page begins with.</summary>
    /// <param name="key">The key.</param>
    /// <param name="before">The cursor of the current page; 0 for the first page.</param>
    /// <param name="others">Tells the other nodes; null if there are none.</param>
    public long Add(ReadOnlyMemory<byte> key, long before, IPubSubBroadcast? others)
    {
        var cursor = Math.Max(1, (long)Machine.Current.UniqueNumber() & MaxCursor); // Cursor 0 means the start or the end of a scan.
        var note = new byte[HeadBytes + key.Length];
        BinaryPrimitives.WriteInt64LittleEndian(note, cursor);
        BinaryPrimitives.WriteInt64LittleEndian(note.AsSpan(sizeof(long)), before);
        key.CopyTo(note.AsMemory(HeadBytes));
        Hear(note);
        others?.Tell(note);
        return cursor;
    }

    /// <summary>Stores a cursor that <see cref="Add"/> has created on this node or on another one.</summary>
    public void Hear(ReadOnlyMemory<byte> note)
    {
        if (note.Length < HeadBytes)
        {
            return;
        }

        var cursor = BinaryPrimitives.ReadInt64LittleEndian(note.Span);
        var before = BinaryPrimitives.ReadInt64LittleEndian(note.Span[sizeof(long)..]);
        lock (_lock)
        {
            if (_waiting.Remove(before) is { } used)
            {
                _used.Add(before, used);
            }

            _waiting.Add(cursor, note[HeadBytes..].ToArray());
            _nextAdded?.SetResult();
            _nextAdded = null;
        }
    }

    /// <summary>The key of a cursor; null if it is unknown.</summary>
    public async ValueTask<byte[]?> FindAsync(long cursor)
    {
        Task? deadline = null;
        while (true)
        {
            Task added;
            lock (_lock)
            {
                if ((_waiting.Find(cursor) ?? _used.Find(cursor)) is { } key)
                {
                    return key;
                }

                _nextAdded ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                added = _nextAdded.Task;
            }

            deadline ??= Machine.Current.Delay(Timeout);
            await Waits.Any(deadline, added);
            if (deadline.IsCompleted)
            {
                return null;
            }
        }
    }

    /// <summary>Keeps the newest cursors: about 30,000 with short keys, or 1,000 with keys of the maximum length.</summary>
    private sealed class CursorCache
    {
        private const int MaxBytes = 4 << 20;
        private const int OverheadBytesPerCursor = 120;

        private readonly LinkedList<(long Cursor, byte[] Key)> _byAge = [];
        private readonly Dictionary<long, LinkedListNode<(long Cursor, byte[] Key)>> _byCursor = [];
        private long _bytes;

        public byte[]? Find(long cursor) => _byCursor.GetValueOrDefault(cursor)?.Value.Key;

        public void Add(long cursor, byte[] key)
        {
            _ = Remove(cursor);
            _byCursor[cursor] = _byAge.AddLast((cursor, key));
            _bytes += key.Length + OverheadBytesPerCursor;
            while (_bytes > MaxBytes)
            {
                _ = Remove(_byAge.First!.Value.Cursor);
            }
        }

        public byte[]? Remove(long cursor)
        {
            if (!_byCursor.Remove(cursor, out var node))
            {
                return null;
            }

            _byAge.Remove(node);
            _bytes -= node.Value.Key.Length + OverheadBytesPerCursor;
            return node.Value.Key;
        }
    }
}
