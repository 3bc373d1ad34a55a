using System.Globalization;
using Flotilla.Client;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Loads;

/// <summary>Counters of all shards, and one watch that lasts the whole run. It sees each increment once, in its order.</summary>
internal sealed class Watches(FlotillaDatabase db) : Load
{
    private const string Prefix = "shop/counters/";
    private const int Counters = 20;

    private readonly long[] _counted = new long[Counters];
    private readonly long[] _seen = new long[Counters];
    private readonly TaskCompletionSource _runs = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private Task _following = Task.CompletedTask;
    private volatile bool _isOver;

    protected override Step[] Steps => [new(Counters, 60, (counter, _) => IncrementAsync(counter)) { IsMeasured = true }];

    public override async Task RunAsync(int seed, Journal journal, CancellationToken end)
    {
        _following = journal.WatchAsync(FollowAsync());
        await _runs.Task;
        await base.RunAsync(seed, journal, end);
    }

    public override async Task<string> CheckAsync()
    {
        _isOver = true;
        await _following.WaitAsync(TimeSpan.FromMinutes(1));
        Claim.That(_seen.SequenceEqual(_counted), "the watch has ended early");
        return $"the watch has seen each of {_counted.Sum():N0} increments once";
    }

    private async Task IncrementAsync(int counter)
    {
        var sum = await db.IncrementAsync($"{Prefix}{counter}");
        Claim.That(sum == ++_counted[counter], $"increment {_counted[counter]} of counter {counter} gives {sum}");
    }

    private async Task FollowAsync()
    {
        await foreach (var change in db.WatchAsync(Prefix, new FlotillaWatchOptions { Heartbeat = TimeSpan.FromSeconds(2) }))
        {
            _runs.TrySetResult();
            Claim.That(change.Kind is not (FlotillaChangeKind.Delete or FlotillaChangeKind.Expire), $"{change.Key} has vanished");
            if (change.Kind == FlotillaChangeKind.Put)
            {
                var counter = int.Parse(change.Key.ToString().AsSpan(Prefix.Length), CultureInfo.InvariantCulture);
                Claim.That(change.Value.ToString() == $"{++_seen[counter]}", $"event {_seen[counter]} of {change.Key} is {change.Value}");
            }

            if (_isOver && _seen.SequenceEqual(_counted))
            {
                return;
            }
        }
    }
}
