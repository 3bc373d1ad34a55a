using System.Text;
using Flotilla.Client;

namespace Flotilla.Cli.Lab;

/// <summary>Results of the clients: the fields of <c>Lab.clients</c> in console/src/contract.ts.</summary>
internal sealed record LabCounts(
    int Count, long Acknowledged, long Unclear, long? Counted, long LongestPause, long LastPause, string? Problem);

/// <summary>
/// Clients that increment a record each while nodes fail. Acknowledged increments and record values are read at one moment of
/// each client. So they must never differ by more than the increments with an unknown outcome. Thread-safe.
/// </summary>
/// <param name="options">How to reach the cluster.</param>
internal sealed class LabClients(FlotillaClientOptions options) : IAsyncDisposable
{
    /// <summary>The largest number of clients.</summary>
    public const int MaxCount = 32;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan RefusalPause = TimeSpan.FromMilliseconds(500);

    private readonly FlotillaClient _client = new(options);
    private readonly Lock _gate = new();
    private readonly List<Counter> _counters = [];
    private readonly CancellationTokenSource _stop = new();

    /// <summary>The clock.</summary>
    public TimeProvider Time => options.TimeProvider;

    /// <summary>Sets the number of clients.</summary>
    public void SetCount(int count)
    {
        lock (_gate)
        {
            for (var i = 0; i < _counters.Count; i++)
            {
                _counters[i].IsWanted = i < count;
            }

            while (_counters.Count < count)
            {
                _counters.Add(new Counter(_counters.Count, Time) { IsWanted = true });
            }

            foreach (var counter in _counters.Where(static counter => counter.IsWanted && counter.Working.IsCompleted))
            {
                counter.Working = Task.Run(() => CountAsync(counter));
            }
        }
    }

    /// <summary>Call this after a fault: the last pause is measured from here.</summary>
    public void NoteAction()
    {
        lock (_gate)
        {
            _counters.ForEach(static counter => counter.LastPause = TimeSpan.Zero);
        }
    }

    /// <summary>The results so far.</summary>
    public LabCounts Read()
    {
        lock (_gate)
        {
            foreach (var counter in _counters.Where(static counter => counter.IsWanted))
            {
                counter.NotePause();
            }

            return new LabCounts(
                _counters.Count(static counter => counter.IsWanted),
                _counters.Sum(static counter => counter.Seen.Acknowledged),
                _counters.Sum(static counter => counter.Seen.Unclear),
                _counters.Count == 0 || _counters.Exists(static counter => !counter.HasSeen)
                    ? null
                    : _counters.Sum(static counter => counter.Seen.Counted),
                (long)_counters.Select(static counter => counter.LongestPause).DefaultIfEmpty().Max().TotalMilliseconds,
                (long)_counters.Select(static counter => counter.LastPause).DefaultIfEmpty().Max().TotalMilliseconds,
                _counters.Select(static counter => counter.Problem).FirstOrDefault(static problem => problem is not null));
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        Task[] working;
        lock (_gate)
        {
            _counters.ForEach(static counter => counter.IsWanted = false);
            working = [.. _counters.Select(static counter => counter.Working)];
        }

        await _stop.CancelAsync();
        await Task.WhenAll(working);
        _client.Dispose();
        _stop.Dispose();
    }

    private async Task CountAsync(Counter counter)
    {
        if (!counter.HasBegun)
        {
            // The record may exist from an earlier run.
            while (counter.IsWanted && !counter.HasBegun)
            {
                if (await ReadAsync(counter) is { } first)
                {
                    counter.Begin(first);
                }
                else
                {
                    await PauseAsync();
                }
            }
        }

        counter.WentOn();
        var polledAt = Time.GetTimestamp();
        while (counter.IsWanted)
        {
            var result = await _client.IncrementAsync(counter.Key, cancel: _stop.Token);
            lock (_gate)
            {
                counter.Note(result);
            }

            if (result.Outcome is not CallOutcome.Ok)
            {
                await PauseAsync();
            }

            if (Time.GetElapsedTime(polledAt) >= PollInterval || !counter.IsWanted)
            {
                polledAt = Time.GetTimestamp();
                if (await ReadAsync(counter) is { } value)
                {
                    lock (_gate)
                    {
                        counter.See(value);
                    }
                }
            }
        }
    }

    private async Task<long?> ReadAsync(Counter counter)
    {
        var result = await _client.GetAsync(counter.Key, cancel: _stop.Token);
        if (result.Outcome == CallOutcome.Ok && !long.TryParse(Encoding.ASCII.GetString(result.Value.Span), out _))
        {
            counter.Problem = $"The record {Encoding.ASCII.GetString(counter.Key)} holds no number: delete it.";
        }

        return result.Outcome == CallOutcome.NotFound ? 0
            : result.Outcome == CallOutcome.Ok && long.TryParse(Encoding.ASCII.GetString(result.Value.Span), out var value) ? value
            : null;
    }

    private Task PauseAsync() => Task.Delay(RefusalPause, Time, _stop.Token).ContinueWith(static _ => { }, TaskScheduler.Default);

    /// <summary>One client and its record.</summary>
    private sealed class Counter(int number, TimeProvider time)
    {
        private long _first;
        private long _acknowledged;
        private long _unclear;
        private long _lastDone;
        private volatile bool _isWanted;

        public byte[] Key { get; } = Encoding.ASCII.GetBytes($"chaos-lab-{number + 1}");

        public Task Working { get; set; } = Task.CompletedTask;

        public bool IsWanted
        {
            get => _isWanted;
            set => _isWanted = value;
        }

        public bool HasBegun { get; private set; }

        public bool HasSeen { get; private set; }

        /// <summary>Acknowledged and unknown increments and the value of the record, at one moment.</summary>
        public (long Acknowledged, long Unclear, long Counted) Seen { get; private set; }

        public TimeSpan LongestPause { get; private set; }

        public TimeSpan LastPause { get; set; }

        public string? Problem { get; set; }

        public void Begin(long first) => (_first, HasBegun) = (first, true);

        public void WentOn() => _lastDone = time.GetTimestamp();

        public void Note(in IncrementResult result)
        {
            Problem = result.Outcome == CallOutcome.Failed ? result.Error?.Message : null;
            _unclear += result.Outcome == CallOutcome.Unknown ? 1 : 0;
            if (result.Outcome == CallOutcome.Ok)
            {
                _acknowledged++;
                NotePause();
                _lastDone = time.GetTimestamp();
            }
        }

        public void NotePause()
        {
            if (_lastDone != 0)
            {
                var pause = time.GetElapsedTime(_lastDone);
                LongestPause = pause > LongestPause ? pause : LongestPause;
                LastPause = pause > LastPause ? pause : LastPause;
            }
        }

        public void See(long value)
        {
            Seen = (_acknowledged, _unclear, value - _first);
            HasSeen = true;
        }
    }
}
