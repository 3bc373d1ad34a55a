using System.Text.Json.Serialization;
using Flotilla.Client;

namespace Flotilla.Extensions.Tests;

/// <summary><see cref="FlotillaTransactions"/> with a real node.</summary>
public sealed partial class TransactionTests(SharedCluster shared)
{
    private readonly FlotillaDatabase _database = shared.Database;
    private readonly string _ann = "{a}" + SharedCluster.NewPrefix();
    private readonly string _bob = "{b}" + SharedCluster.NewPrefix();
    private int _runs;

    [Fact]
    public async Task Simultaneous_transfers_each_count_once_and_readers_see_the_total()
    {
        await Task.WhenAll(Enumerable.Range(0, 8).Select(async _ =>
        {
            await _database.TransactAsync(async tx =>
            {
                var ann = await tx.GetAsync(_ann, Bank.Default.Account);
                var bob = await tx.GetAsync(_bob, Bank.Default.Account);
                tx.Put(_ann, ann with { Balance = ann.Balance - 5 }, Bank.Default.Account);
                tx.Put(_bob, bob with { Balance = bob.Balance + 5 }, Bank.Default.Account);
            });
            var both = await _database.TransactAsync(tx => tx.GetManyAsync([_ann, _bob]));
            Assert.Equal(0, both.Sum(static record => record!.Value.As(Bank.Default.Account).Balance));
        }));
        Assert.Equal(new Account(40), await _database.GetAsync(_bob, Bank.Default.Account));
    }

    [Fact]
    public async Task A_batch_of_any_keys_gives_each_write_its_version()
    {
        var result = await _database.CommitAsync(new AtomicBatch().CheckAbsent(_bob).Put(_ann, "1").Increment(_bob, 7));
        var (ann, bob) = ((await _database.GetAsync(_ann))!.Version, (await _database.GetAsync(_bob))!.Version);
        Assert.Equal([RecordVersion.None, ann, bob], result.Versions);
        Assert.Equal((ann, 7), (result.Version, result.Sums.Single()));
    }

    [Fact]
    public async Task Only_the_function_sees_its_writes_before_the_commit()
    {
        await SetBothAsync("old");
        var ended = await _database.TransactAsync(async tx =>
        {
            Assert.Equal("old", await tx.GetStringAsync(_ann));
            var buffer = "new"u8.ToArray();
            tx.Put(_ann, "first", TimeSpan.FromHours(1));
            tx.Put(_ann, buffer, keepExpiry: true);
            Array.Clear(buffer);
            tx.Delete(_bob);
            Assert.Equal(["new", null, "new"], (await tx.GetManyAsync([_ann, _bob, _ann])).Select(static one => one?.Value.ToString()));
            Assert.Equal("old", await _database.GetStringAsync(_ann));
            return tx;
        });
        Assert.True(await _database.GetManyAsync([_ann, _bob]) is [{ ExpiresAt: not null } ann, null] && ann.Value == "new");
        Assert.Throws<InvalidOperationException>(() => ended.Delete(_ann));
        await Assert.ThrowsAsync<InvalidOperationException>(() => ended.GetAsync(_ann));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_missing_key_that_appears_repeats_the_function(bool isWrapped)
    {
        IFlotillaDatabase database = isWrapped ? new OwnDatabase(_database) : _database;
        await database.TransactAsync(async tx =>
        {
            _runs++;
            var ann = await tx.GetStringAsync(_ann);
            await _database.TryAddAsync(_ann, "here");
            tx.Put(_bob + _runs, $"{ann}/{await tx.GetStringAsync(_ann)}");
        });
        Assert.Equal((2, "here/here"), (_runs, (await _database.ScanAsync(_bob).SingleAsync()).Value.ToString()));
    }

    [Fact]
    public async Task A_reader_needs_two_runs_however_fast_the_writers_are()
    {
        var seen = await _database.TransactAsync(async tx =>
        {
            var ann = await tx.GetStringAsync(_ann);
            await SetBothAsync($"{++_runs}");
            return (ann, await tx.GetStringAsync(_ann), await tx.GetStringAsync(_bob), await tx.GetStringAsync(_bob + "none"));
        });
        Assert.Equal(("1", "1", "1", null), seen);
    }

    [Fact]
    public async Task A_key_that_only_the_second_run_reads_is_checked_too()
    {
        var (ann, bob) = await _database.TransactAsync(async tx =>
        {
            var first = await tx.GetStringAsync(_ann);
            await SetBothAsync($"{++_runs}");
            return (first, await tx.GetStringAsync(first is null ? _bob + "none" : _bob));
        });
        Assert.Equal(("2", "2"), (ann, bob));
    }

    [Theory, Slow, InlineData(20, 4000, 1), InlineData(5, 1, 1_000_000)]
    public async Task A_reader_also_repeats_with_more_than_one_request_can_read(int count, int keyBytes, int valueBytes)
    {
        var keys = Enumerable.Range(0, count).Select(i => i + _bob + new string('k', keyBytes)).ToList();
        await Task.WhenAll(keys.Select(key => _database.PutAsync(key, new byte[valueBytes]).AsTask()));
        var records = await _database.TransactAsync(async tx =>
        {
            await tx.GetAsync(_ann);
            await _database.TryAddAsync(_ann, "here");
            return await tx.GetManyAsync(keys.Append(_ann));
        });
        Assert.All(records, Assert.NotNull);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_failure_from_reads_that_do_not_fit_together_repeats_the_function(bool isRefused)
    {
        await _database.TransactAsync(async tx =>
        {
            var ann = await tx.GetStringAsync(_ann);
            await (++_runs == 1 ? SetBothAsync("1") : Task.CompletedTask);
            var fits = ann == await tx.GetStringAsync(_bob);
            tx.Put(fits ? _ann : isRefused ? "" : throw new InvalidDataException(), "done");
        });
        Assert.Equal((2, "done"), (_runs, await _database.GetStringAsync(_ann)));
    }

    [Fact]
    public async Task Another_failure_or_a_cancellation_reaches_the_caller_and_writes_nothing()
    {
        using var cancel = new CancellationTokenSource();
        await Assert.ThrowsAsync<InvalidDataException>(() => RunAsync(static _ => throw new InvalidDataException()));
        Assert.Equal((CallOutcome.Failed, "bad_request"), await FailureAsync(RunAsync(static tx => tx.Delete(""))));
        await Assert.ThrowsAsync<OperationCanceledException>(() => RunAsync(_ => cancel.Cancel()));
        await Assert.ThrowsAsync<OperationCanceledException>(() => RunAsync(static _ => Assert.Fail()));
        Assert.Equal((3, null), (_runs, await _database.GetAsync(_ann)));

        Task RunAsync(Action<FlotillaTransaction> last) => _database.TransactAsync(async tx =>
        {
            _runs++;
            await tx.GetManyAsync([_ann, _bob]);
            tx.Put(_ann, "1");
            last(tx);
        }, cancel.Token);
    }

    [Fact]
    public async Task A_commit_in_doubt_is_not_repeated_and_a_reader_is_never_in_doubt()
    {
        var losing = new OwnDatabase(_database) { LosesCommits = true };
        var append = losing.TransactAsync(async tx => tx.Put(_ann, await tx.GetStringAsync(_ann) + "x"));
        Assert.Equal((CallOutcome.Unknown, "timeout"), await FailureAsync(append));
        Assert.Equal("x", await _database.GetStringAsync(_ann));
        Assert.Equal((CallOutcome.Unavailable, "timeout"), await FailureAsync(losing.TransactAsync(tx => tx.GetManyAsync([_ann, _bob]))));
    }

    [Fact]
    public async Task Conflicts_end_with_the_timeout()
    {
        var clock = new ManualClock(Pauses.Slept);
        using var database = SharedCluster.Connect(shared.Cluster.ConnectionString, clock);
        var loser = database.TransactAsync(async tx =>
        {
            tx.Put(_ann, await tx.GetStringAsync(_ann) + "x");
            await SetBothAsync($"{++_runs}");
            clock.Advance(database.Client.Options.Timeout);
        });
        Assert.Equal((CallOutcome.Unavailable, "conflict"), await FailureAsync(loser));
        Assert.Equal("2", await _database.GetStringAsync(_ann));
    }

    [Fact]
    public async Task The_limits_are_those_of_an_atomic_batch()
    {
        var prefix = SharedCluster.NewPrefix();
        var space = (1 << 20) - _ann.Length - (999 * (prefix.Length + 4));
        Assert.Equal((CallOutcome.Failed, "too_large"), await FailureAsync(RunAsync(1000, 1)));
        Assert.Equal((CallOutcome.Failed, "too_large"), await FailureAsync(RunAsync(999, space + 1)));
        Assert.Null(await _database.GetAsync(_ann));
        await RunAsync(999, space);

        Task RunAsync(int reads, int bytes) => _database.TransactAsync(async tx =>
        {
            await tx.GetManyAsync(Enumerable.Range(1000, reads).Select(i => prefix + i));
            tx.Put(_ann, new byte[bytes]);
        });
    }

    [Fact]
    public async Task Each_run_begins_on_the_scheduler_of_the_caller()
    {
        var scheduler = new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler;
        var last = await new TaskFactory(scheduler).StartNew(() => _database.TransactAsync(async tx =>
        {
            tx.Put(_bob, $"{await tx.GetStringAsync(_ann)}");
            await _database.TryAddAsync(_ann, "here");
            return (++_runs, TaskScheduler.Current);
        })).Unwrap();
        Assert.Equal((2, scheduler), last);
    }

    [Fact]
    public async Task An_increment_has_no_conflict_unless_the_function_reads_the_counter()
    {
        await _database.TransactAsync(async tx =>
        {
            _runs++;
            tx.Increment(_ann, 5, TimeSpan.FromHours(1));
            await _database.IncrementAsync(_ann);
        });
        Assert.True(await _database.GetAsync(_ann) is { ExpiresAt: not null } counter && counter.Value == "6" && _runs == 1);

        var seen = await _database.TransactAsync(async tx =>
        {
            tx.Increment(_ann);
            var first = await tx.GetStringAsync(_ann);
            await (++_runs == 2 ? _database.IncrementAsync(_ann, 10).AsTask() : Task.CompletedTask);
            tx.Increment(_ann);
            tx.Increment(_bob, 100);
            tx.Put(_bob, "-3");
            tx.Increment(_bob);
            return $"{first} {await tx.GetStringAsync(_ann)} {await tx.GetStringAsync(_bob)}";
        });
        Assert.Equal("17 18 -2", seen);
        Assert.Equal(["18", "-2"], (await _database.GetManyAsync([_ann, _bob])).Select(static record => $"{record!.Value}"));
    }

    [Theory, InlineData("text", false), InlineData("text", true), InlineData("9223372036854775807", true)]
    public async Task An_increment_of_what_is_no_number_writes_nothing(string value, bool isRead)
    {
        await _database.PutAsync(_ann, value);
        var call = _database.TransactAsync(async tx =>
        {
            tx.Put(_bob, "1");
            tx.Increment(_ann);
            await (isRead ? tx.GetAsync(_ann) : Task.CompletedTask);
        });
        Assert.Equal((CallOutcome.Failed, "bad_request"), await FailureAsync(call));
        Assert.Null(await _database.GetAsync(_bob));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_check_that_does_not_hold_ends_the_call_after_one_run(bool writes)
    {
        var old = await _database.PutAsync(_ann, "1");
        var present = await _database.PutAsync(_ann, "2");
        var failure = await Assert.ThrowsAsync<FlotillaException>(() => RunAsync(old));
        Assert.Equal((CallOutcome.Failed, "version_mismatch", new(_ann, old)), (failure.Outcome, failure.Code, failure.FailedCheck));
        Assert.Equal((1, null), (_runs, await _database.GetAsync(_bob)));
        await RunAsync(present);
        Assert.Equal(writes, await _database.GetAsync(_bob) is not null);

        Task RunAsync(RecordVersion version) => _database.TransactAsync(async tx =>
        {
            _runs++;
            _ = await tx.GetAsync(_bob);
            if (writes)
            {
                tx.Put(_ann, "3");
                tx.Put(_bob, "written");
            }

            tx.Check(_ann, version);
        });
    }

    [Fact]
    public async Task A_check_that_comes_from_an_outdated_read_repeats_the_function()
    {
        await SetBothAsync("0");
        await _database.TransactAsync(async tx =>
        {
            tx.Check(_ann, (await tx.GetAsync(_ann))!.Version);
            await (++_runs == 1 ? SetBothAsync("1") : Task.CompletedTask);
            tx.Put(_bob, "done");
        });
        Assert.Equal((2, "done"), (_runs, await _database.GetStringAsync(_bob)));
    }

    private static async Task<(CallOutcome, string)> FailureAsync(Task call)
    {
        var failure = await Assert.ThrowsAsync<FlotillaException>(() => call);
        return (failure.Outcome, failure.Code);
    }

    private async Task SetBothAsync(string value) => await _database.CommitAsync(new AtomicBatch().Put(_ann, value).Put(_bob, value));

    private readonly record struct Account(int Balance);

    [JsonSerializable(typeof(Account))]
    private sealed partial class Bank : JsonSerializerContext;
}
