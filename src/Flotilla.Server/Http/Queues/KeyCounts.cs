using System.Text;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http.Queues;

/// <summary>
/// Counts the keys with a prefix by scanning them. All callers share a count, and it is reused for 20 times as long as it took. So however
/// many workers report the depth of a long queue, a node scans that queue for at most 5% of the time. Thread-safe.
/// </summary>
/// <remarks>A counter record would be cheaper to read, but all transactions that enqueue jobs would have to lock it in turn.</remarks>
internal sealed class KeyCounts(IGateway gateway)
{
    private const int ReuseFactor = 20;
    private const int PageKeys = 2000;
    private const int PageBytes = 512 << 10;

    private readonly Dictionary<string, KeyCount> _counts = new(StringComparer.Ordinal);

    /// <summary>Returns a count that is running or recent, and starts one if there is none.</summary>
    /// <param name="prefix">The prefix.</param>
    /// <param name="firstKey">The first key with the prefix. Starting there avoids the deleted keys before it.</param>
    /// <param name="call">The caller whose permissions a new count uses.</param>
    public KeyCount Of(string prefix, ReadOnlyMemory<byte> firstKey, CallOptions call)
    {
        lock (_counts)
        {
            foreach (var (outdated, _) in _counts.Where(static entry => entry.Value.IsOutdated).ToList())
            {
                _counts.Remove(outdated);
            }

            if (!_counts.TryGetValue(prefix, out var count))
            {
                var request = new ScanRequest(firstKey, Encoding.UTF8.GetBytes(prefix), PageKeys, PageBytes) { OmitsValues = true };
                count = new KeyCount(gateway, request, CallOptions.Default with { Caller = call.Caller });
                _counts.Add(prefix, count);
            }

            return count;
        }
    }

    /// <summary>One scan of a prefix. It continues after the request that started it has ended.</summary>
    internal sealed class KeyCount
    {
        private readonly long _began = Machine.Current.GetTimestamp();
        private TimeSpan _scanDuration;
        private long _keys;
        private volatile bool _isComplete;

        /// <summary>Starts the scan.</summary>
        public KeyCount(IGateway gateway, ScanRequest request, CallOptions call) =>
            Finished = Machine.Current.Pool.Run(() => ScanAsync(gateway, request, call));

        /// <summary>Completes when the scan has reached its end, or a read has failed.</summary>
        public Task Finished { get; }

        /// <summary>Whether the scan has reached its end.</summary>
        public bool IsComplete => _isComplete;

        /// <summary>The number of keys so far.</summary>
        public long Keys => Volatile.Read(ref _keys);

        /// <summary>Whether the next caller needs a new count.</summary>
        public bool IsOutdated =>
            Finished.IsCompleted && (!IsComplete || Machine.Current.GetElapsedTime(_began) > ReuseFactor * _scanDuration);

        private async Task ScanAsync(IGateway gateway, ScanRequest request, CallOptions call)
        {
            while (await gateway.ScanAsync(request, call) is { Code: ResultCode.Ok } page)
            {
                Interlocked.Add(ref _keys, page.Records.Count);
                if (QueueReader.NextOf(page, request.Prefix.Span) is not { } next)
                {
                    _scanDuration = Machine.Current.GetElapsedTime(_began);
                    _isComplete = true;
                    return;
                }

                request = request with { From = next };
            }
        }
    }
}
