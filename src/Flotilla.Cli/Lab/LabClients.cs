using System.Text;
using Flotilla.Client;

namespace Flotilla.Cli.Lab;

/// <summary>Results of the clients: the fields of <c>Lab.clients</c> in console/src/contract.ts.</summary>
internal sealed record LabCounts(
    int Count, long Acknowledged, long Unclear, long? Counted, long LongestPause, long LastPause, string? Problem);

/// <summary>
/// The clients of the chaos lab, which show that no write is lost while nodes fail. Each client increments its own counter record, and
/// reads it between two increments. The counter must then have grown by the acknowledged increments, plus at most the increments whose
/// outcome is unknown. A "pause" is the time for which a client had no successful increment. Thread-safe.
/// </summary>
/// <param name="options">How to reach the cluster.</param>
internal sealed class LabClients(FlotillaClientOptions options) : IAsyncDisposable
{
    /// <summary>The largest number of clients.</summary>
    public const int MaxCount = 32;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan BackOff = TimeSpan.FromMilliseconds(500);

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
                counter.UpdatePauses();
            }

            var haveAllBeenRead = _counters.Count > 0 && _counters.TrueForAll(static counter => counter.HasSample);
            return new LabCounts(
                Count: _counters.Count(static counter => counter.IsWanted),
                Acknowledged: _counters.Sum(static counter => counter.Sample.Acknowledged),
                Unclear: _counters.Sum(static counter => counter.Sample.Unclear),
                Counted: haveAllBeenRead ? _counters.Sum(static counter => counter.Sample.Counted) : null,
                LongestPause: (long)_counters.Select(static counter => counter.LongestPause).DefaultIfEmpty().Max().TotalMilliseconds,
                LastPause: (long)_counters.Select(static counter => counter.LastPause).DefaultIfEmpty().Max().TotalMilliseconds,
                Problem: _counters.Select(static counter => counter.Problem).FirstOrDefault(static problem => problem is not null));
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
        // Read the counter's initial value first, because the record may exist from an earlier run.
        while (counter.IsWanted && !counter.HasInitialValue)
        {
            if (await ReadAsync(counter) is { } initialValue)
            {
                counter.SetInitialValue(initialValue);
            }
            else
            {
                await BackOffAsync();
            }
        }

        counter.StartPauseClock();
        var polledAt = Time.GetTimestamp();
        while (counter.IsWanted)
        {
            var result = await _client.IncrementAsync(counter.Key, cancel: _stop.Token);
            lock (_gate)
            {
                counter.RecordResult(result);
            }

            if (result.Outcome is not CallOutcome.Ok)
            {
                await BackOffAsync();
            }

            if (Time.GetElapsedTime(polledAt) >= PollInterval || !counter.IsWanted)
            {
                polledAt = Time.GetTimestamp();
                if (await ReadAsync(counter) is { } value)
                {
                    lock (_gate)
                    {
                        counter.RecordValue(value);
                    }
                }
            }
        }
    }

    /// <summary>Reads the value of a counter. A missing record counts as 0. Null if the read fails, or the record is no number.</summary>
    private async Task<long?> ReadAsync(Counter counter)
    {
        var result = await _client.GetAsync(counter.Key, cancel: _stop.Token);
        if (result.Outcome == CallOutcome.Ok && !long.TryParse(Encoding.ASCII.GetString(result.Value.Span), out _))
        {
            counter.Problem = $"The record {Encoding.ASCII.GetString(counter.Key)} holds no number: delete it.";
        }

        return result.Outcome switch
        {
            CallOutcome.NotFound => 0,
            CallOutcome.Ok when long.TryParse(Encoding.ASCII.GetString(result.Value.Span), out var value) => value,
            _ => null,
        };
    }

    // Waits after a failed request. The empty continuation keeps a cancellation from throwing.
    private Task BackOffAsync() => Task.Delay(BackOff, Time, _stop.Token).ContinueWith(static _ => { }, TaskScheduler.Default);

    /// <summary>One client and its record.</summary>
    private sealed class Counter(int number, TimeProvider time)
    {
        private long _initialValue;
        private long _acknowledged;
        private long _unknownOutcomes;
        private long _lastSuccessAt;
        private volatile bool _isWanted;

        public byte[] Key { get; } = Encoding.ASCII.GetBytes($"chaos-lab-{number + 1}");

        public Task Working { get; set; } = Task.CompletedTask;

        /// <summary>Whether this client should run. A client that is stopped keeps its counts.</summary>
        public bool IsWanted
        {
            get => _isWanted;
            set => _isWanted = value;
        }

        public bool HasInitialValue { get; private set; }

        public bool HasSample { get; private set; }

        /// <summary>Acknowledged and unknown increments and the value of the record, at one moment.</summary>
        public (long Acknowledged, long Unclear, long Counted) Sample { get; private set; }

        public TimeSpan LongestPause { get; private set; }

        /// <summary>The longest pause since the user last applied or ended a fault.</summary>
        public TimeSpan LastPause { get; set; }

        public string? Problem { get; set; }

        public void SetInitialValue(long initialValue)
        {
            _initialValue = initialValue;
            HasInitialValue = true;
        }

        public void StartPauseClock() => _lastSuccessAt = time.GetTimestamp();

        public void RecordResult(in IncrementResult result)
        {
            Problem = result.Outcome == CallOutcome.Failed ? result.Error?.Message : null;
            _unknownOutcomes += result.Outcome == CallOutcome.Unknown ? 1 : 0;
            if (result.Outcome == CallOutcome.Ok)
            {
                _acknowledged++;
                UpdatePauses();
                _lastSuccessAt = time.GetTimestamp();
            }
        }

        public void UpdatePauses()
        {
            var hasPauseClockStarted = _lastSuccessAt != 0;
            if (hasPauseClockStarted)
            {
                var pause = time.GetElapsedTime(_lastSuccessAt);
                LongestPause = pause > LongestPause ? pause : LongestPause;
                LastPause = pause > LastPause ? pause : LastPause;
            }
        }

        public void RecordValue(long value)
        {
            Sample = (_acknowledged, _unknownOutcomes, value - _initialValue);
            HasSample = true;
        }
    }
}
