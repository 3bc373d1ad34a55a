using System.Text;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Watching;

/// <summary>Log entries that have more events than the history holds, or that take long to apply.</summary>
public sealed class LargeEntryEventTests
{
    private const int HistoryBytes = 256 << 10;
    private const int UsualMaxBytes = HistoryBytes + (HistoryBytes / 2);
    private static readonly EventFilter Watched = new("watched"u8.ToArray(), IsKey: true);

    private readonly Rescuer _rescuer = new() { MaxLargeEntryBytes = 4 << 20 };
    private readonly EventLog _log;
    private LogIndex _applied;
    private Instant _now;

    public LargeEntryEventTests() => _log = new EventLog(HistoryBytes, LogIndex.Zero) { Rescuer = _rescuer };

    [Theory, InlineData(10), InlineData(200)]
    public void A_reader_passes_a_large_entry_and_the_memory_is_freed_a_second_later(int valueBytes)
    {
        Apply(["watched"], valueBytes);
        Apply([.. OtherKeys(40_000), "watched"], valueBytes);
        Apply(OtherKeys(10), valueBytes);
        _log.FreeExtraMemory(_now.PlusMs(900));
        Assert.Equal(2, CountWatchedEvents());
        Assert.InRange(_log.TotalBytes, UsualMaxBytes, 2 << 20);

        _log.FreeExtraMemory(_now.PlusMs(1100));
        Assert.InRange(_log.TotalBytes, 0, UsualMaxBytes);
    }

    [Theory, InlineData(0), InlineData(HistoryBytes)]
    public void A_large_entry_takes_no_more_extra_memory_than_the_rescuer_allows(int allowedBytes)
    {
        _rescuer.MaxLargeEntryBytes = allowedBytes;
        Apply(OtherKeys(40_000), valueBytes: 200);
        Assert.InRange(_log.TotalBytes, 0, UsualMaxBytes + allowedBytes);
        Assert.Null(CountWatchedEvents());
    }

    [Fact]
    public void The_values_of_a_slow_entry_are_rescued_from_a_burst_that_follows_its_end()
    {
        Apply(["watched", "other"], valueBytes: 20_000, durationMs: 5000);
        Apply(OtherKeys(30), valueBytes: 20_000);
        Assert.Equal(1, CountWatchedEvents());
    }

    private static string[] OtherKeys(int count) => [.. Enumerable.Range(0, count).Select(static i => $"other/{i}")];

    private void Apply(string[] keys, int valueBytes, int durationMs = 0)
    {
        _applied = _applied.Next;
        _log.Now = _now;
        _log.Begin(_applied);
        foreach (var key in keys)
        {
            _log.Add(ShardEventKind.Put, Encoding.UTF8.GetBytes(key), new byte[valueBytes], new Version(1, 0, _applied.Value, 0));
        }

        _now = _now.PlusMs(durationMs);
        _log.NoteApplied(_now);
    }

    // Reads from the first entry on. Null if there is a gap.
    private int? CountWatchedEvents()
    {
        var events = new List<ShardEvent>();
        var position = EventPosition.Zero;
        while (position < _log.End(_applied))
        {
            if (!_log.Read(position, _applied, in Watched, int.MaxValue, int.MaxValue, events, out position))
            {
                return null;
            }
        }

        return events.Count;
    }

    private sealed class Rescuer : IValueRescuer
    {
        private readonly Dictionary<EventPosition, byte[]> _values = [];

        public long MaxLargeEntryBytes { get; set; }

        public void Offer(in ShardEvent put) => _values[put.After] = put.Value.ToArray();

        public bool TryFind(in ShardEvent put, out ReadOnlyMemory<byte> value)
        {
            var isFound = _values.TryGetValue(put.After, out var bytes);
            value = bytes;
            return isFound;
        }
    }
}
