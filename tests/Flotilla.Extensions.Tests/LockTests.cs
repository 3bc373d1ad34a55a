using Flotilla.Apps;
using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Medallion.Threading;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests;

/// <summary>Locks, semaphores and elections. Each <see cref="FlotillaLocks"/> stands for a process.</summary>
public sealed class LockTests(SharedCluster shared)
{
    private static readonly TimeSpan Wait = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan Millisecond = TimeSpan.FromMilliseconds(1);

    /// <summary>The node has a clock of its own, on which no lease ends during a test.</summary>
    private static readonly TimeSpan Lease = TimeSpan.FromHours(1);

    private readonly ManualClock _clock = new();
    private readonly string _own = SharedCluster.NewPrefix();

    [Theory]
    [InlineData("plain", "{plain}x")]
    [InlineData("{ann}orders/2026", "{ann}x")]
    [InlineData("a/b é}{", "{a/b é}x")]
    public async Task A_lock_has_one_holder_and_a_fence_that_ends_with_it(string name, string key)
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var handle = await first.AcquireAsync(name);
        Assert.Null(await second.TryAcquireAsync(name));
        Assert.Null(await AfterTheWaitAsync(first.TryAcquireAsync(name, Wait)));
        await Assert.ThrowsAsync<TimeoutException>(() => AfterTheWaitAsync(second.AcquireAsync(name, Wait)));
        Assert.Contains($"process {Environment.ProcessId}", await second.HolderOfAsync(name), StringComparison.Ordinal);
        Assert.True(await WritesAsync(handle, key));

        var waiting = second.AcquireAsync(name, Wait);
        _clock.Advance(Wait - Millisecond);
        await handle.DisposeAsync();
        await using (var next = await waiting)
        {
            Assert.True(next.FencingToken > handle.FencingToken);
            Assert.False(await WritesAsync(handle, key));
            Assert.False(handle.HandleLostToken.IsCancellationRequested);
        }

        Assert.Empty(await shared.Database.ScanAsync(_own).ToListAsync());
    }

    [Fact]
    public async Task Renewal_keeps_the_token_and_notices_a_deleted_lease()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        await using var handle = await first.AcquireAsync("a");
        var lease = $"{_own}{{a}}a/lock";
        for (var (third, version) = (0, handle.FencingToken); third < 4; third++)
        {
            await _clock.PassAsync(Lease / 3);
            await _clock.TimerAsync(0.9 * Lease);
            var renewed = (await shared.Database.GetAsync(lease))!.Version;
            Assert.True(renewed > version);
            version = renewed;
        }

        Assert.Null(await second.TryAcquireAsync("a"));
        await _clock.TimerAsync(Lease / 3);
        Assert.True(await WritesAsync(handle, "{b}x"));

        await shared.Database.DeleteAsync(lease);
        await using var next = await second.AcquireAsync("a");
        Assert.False(await WritesAsync(handle, "{b}x"));
        _clock.Advance(Lease / 3);
        var lost = new Notifier();
        handle.HandleLostToken.Register(lost.Notify);
        await lost.UntilAsync(() => handle.HandleLostToken.IsCancellationRequested, "the first holder knows");
        await handle.DisposeAsync();
        Assert.Null(await first.TryAcquireAsync("a"));
        Assert.True(await WritesAsync(next, "{b}x"));
    }

    [Fact]
    public async Task A_holder_that_is_partitioned_knows_it_a_tenth_of_the_lease_before_the_node_ends_it()
    {
        using var balancer = new Balancer(shared.Cluster.Nodes[0].Address);
        using var isolated = SharedCluster.Connect($"{balancer.Address},directRouting=false");
        using var locks = Locks(isolated);
        var before = DateTimeOffset.UtcNow;
        var handle = await locks.AcquireAsync("a");
        var lost = handle.HandleLostToken;
        var lease = (await shared.Database.Client.ListAsync(((FlotillaBytes)$"{_own}{{a}}a/lock").Memory, 1)).Document!.Items[0];
        Assert.True(lease.ExpiresAtMs > (before + (0.99 * Lease)).ToUnixTimeMilliseconds());

        balancer.Stop();
        _clock.Advance((0.9 * Lease) - Millisecond);
        Assert.False(lost.IsCancellationRequested);
        _clock.Advance(Millisecond);
        Assert.True(lost.IsCancellationRequested);
        GC.KeepAlive(handle);
    }

    [Fact]
    public async Task A_forgotten_handle_ends_at_its_next_renewal()
    {
        using var locks = Locks();
        var (forgotten, lost) = await Task.Run(async () =>
            await locks.AcquireAsync("a") is var handle ? (new WeakReference(handle), handle.HandleLostToken) : default);
        await Eventually.IsTrueAsync(
            () =>
            {
                GC.Collect();
                return !forgotten.IsAlive;
            },
            "the handle is collected");
        await _clock.PassAsync(Lease / 3);
        await (await locks.AcquireAsync("a")).DisposeAsync();
        Assert.True(lost.IsCancellationRequested);
    }

    [Fact]
    public async Task The_fences_of_crashed_holders_are_deleted_and_those_of_living_ones_stay()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        await using var living = await first.AcquireAsync("living");
        string[] fences = ["{a}a/fence-of-lock", "{b}b/fence-of-seat-12", "{c}c/fence-of-writer"];
        await shared.Database.CommitAsync(fences.Aggregate(new AtomicBatch(), (batch, fence) => batch.Put(_own + fence, "crashed")));
        await (await second.AcquireAsync("another")).DisposeAsync();
        await shared.UntilAsync(_own, static records => records.Count == 2, "only the living holder has records");
        Assert.True(await WritesAsync(living, "{living}x"));

        await shared.Database.PutAsync(_own + fences[0], "crashed later");
        await _clock.PassAsync(TimeSpan.FromMinutes(10));
        await shared.UntilAsync(_own + fences[0], static records => records is [], "the next sweep has deleted it");
    }

    [Fact]
    public async Task An_application_that_stops_frees_its_locks()
    {
        var app = shared.App(flotilla => flotilla.WithLocks(new FlotillaLockOptions { Prefix = _own, Lease = Lease }));
        var handle = await app.GetRequiredService<FlotillaLocks>().AcquireAsync("a");
        await app.DisposeAsync();
        Assert.True(handle.HandleLostToken.IsCancellationRequested);
        Assert.Empty(await shared.Database.ScanAsync(_own).ToListAsync());
    }

    [Fact, Slow]
    public async Task A_process_without_a_free_thread_in_its_pool_renews_its_lock_and_gives_it_up_at_its_exit()
    {
        using var app = new App("starved", $"127.0.0.1:{TestPorts.Next()},{shared.Cluster.ConnectionString},timeout=5m", _own);
        await App.UntilAsync(() => app.Lines.Count > 0, "its pool is blocked");
        var lease = $"{_own}{{a}}a/lock";
        await shared.UntilAsync(lease, records => $"{records.Single().Version}" != app.Lines[0], "a renewal");
        app.Tell("exit");
        await shared.UntilAsync(lease, static records => records is [], "the lock is free");
    }

    [Fact]
    public async Task Locks_have_the_clock_of_their_database()
    {
        var clock = new ManualClock(Pauses.Slept);
        using var database = SharedCluster.Connect(shared.Cluster.ConnectionString, clock);
        using var locks = new FlotillaLocks(database, new FlotillaLockOptions { Prefix = _own, Lease = Lease });
        await using var handle = await locks.AcquireAsync("a");
        clock.Advance(Lease);
        Assert.True(handle.HandleLostToken.IsCancellationRequested);
    }

    [Fact]
    public async Task More_waiters_than_a_node_has_watches_share_one_and_all_get_their_turn()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var held = await Task.WhenAll(Enumerable.Range(0, 300).Select(i => first.AcquireAsync($"{i}")));
        var waiting = Enumerable.Range(0, 600).Select(async i => await (await second.AcquireAsync($"{i % 300}")).DisposeAsync()).ToList();
        await Task.WhenAll(held.Select(static handle => handle.DisposeAsync().AsTask()));
        await Task.WhenAll(waiting);
        Assert.Empty(await shared.Database.ScanAsync(_own).ToListAsync());
    }

    [Theory, InlineData("LLLLLLLL"), InlineData("SSSSSSSS"), InlineData("WWRWWRWR")]
    public async Task Waiters_of_all_processes_are_served_in_the_order_of_their_arrival(string kinds)
    {
        var database = new OwnDatabase(shared.Database);
        using FlotillaLocks a = Locks(database), b = Locks(database), c = Locks(database);
        var turns = new List<Task<IDistributedSynchronizationHandle>>();
        foreach (var (kind, locks) in kinds.Zip([a, b, b, a, c, a, b, c]))
        {
            var places = database.Puts("/place");
            turns.Add(kind switch
            {
                'L' => locks.AcquireLockAsync("a").AsTask(),
                'S' => locks.AcquireSemaphoreAsync("a", 1).AsTask(),
                'W' => locks.AcquireWriteLockAsync("a").AsTask(),
                _ => locks.AcquireReadLockAsync("a").AsTask(),
            });
            await (turns is [var holder] ? holder : database.Commits.UntilAsync(() => database.Puts("/place") > places, "its place"));
        }

        await TicketsAsync(3 + kinds.Count(static kind => kind == 'R'));
        for (; turns.Count > 0; turns.RemoveAt(0))
        {
            Assert.Same(turns[0], await Task.WhenAny(turns));
            await (await turns[0]).DisposeAsync();
        }

        Assert.Empty(await shared.Database.ScanAsync(_own).ToListAsync());
    }

    /// <summary>The web console reads these records (console/src/locks.ts), and earlier releases read the ticket.</summary>
    [Fact]
    public async Task A_waiter_names_its_process_beside_a_ticket_that_has_only_its_place()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var handle = await first.AcquireAsync("a");
        var waiting = second.AcquireAsync("a");
        await TicketsAsync(1);
        var records = await shared.Database.ScanAsync($"{_own}{{a}}a/wait-").ToListAsync();
        var ticket = records[0];
        var name = records[1];
        Assert.True(RecordVersion.TryParse(ticket.Value.ToString(), out _));
        Assert.Equal(ticket.Key.ToString().Replace("/wait-l-", "/wait-n-", StringComparison.Ordinal), name.Key.ToString());
        Assert.Equal($"{Environment.MachineName} process {Environment.ProcessId}", name.Value.ToString());
        Assert.Equal(ticket.ExpiresAt, name.ExpiresAt);

        await handle.DisposeAsync();
        await (await waiting).DisposeAsync();
        Assert.Empty(await shared.Database.ScanAsync(_own).ToListAsync());
    }

    [Fact]
    public async Task A_ticket_holds_others_back_until_it_ends_and_a_living_waiter_renews_its_own()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var dead = $"{_own}{{a}}a/wait-l-dead";
        await shared.Database.PutAsync(dead, "0.0.1.0");
        Assert.Null(await first.TryAcquireAsync("a"));
        var leaving = second.AcquireAsync("a");
        await TicketsAsync(2);
        var ticket = await shared.Database.ScanAsync(_own).SingleAsync(static record => IsTicket(record) && record.ExpiresAt is not null);
        await shared.Database.PutAsync(ticket.Key, "");
        await Eventually.IsTrueAsync(
            async () =>
            {
                _clock.Advance(Lease);
                return (await shared.Database.GetAsync(ticket.Key))!.Value == ticket.Value;
            },
            "it has its place again");

        var waiting = first.AcquireAsync("a");
        await TicketsAsync(3);
        second.Dispose();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => leaving);
        await shared.Database.ExpireAsync(dead, Millisecond);
        await (await waiting).DisposeAsync();
    }

    [Fact]
    public async Task A_cancelled_caller_leaves_no_lock_behind()
    {
        using var locks = Locks();
        for (var i = 0; i < 30; i++)
        {
            using var cancel = new CancellationTokenSource();
            var taking = locks.AcquireAsync($"{i}", cancel: cancel.Token);
            await cancel.CancelAsync();
            await ((Task)taking).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
            await (taking.IsCanceled ? default : (await taking).DisposeAsync());
            await (await locks.AcquireAsync($"{i}")).DisposeAsync();
        }

        await using var held = await locks.AcquireAsync("held");
        var waiting = locks.AcquireAsync("held");
        locks.Dispose();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => waiting);
    }

    [Fact]
    public async Task A_semaphore_admits_its_count()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var tries = Enumerable.Range(0, 10).Select(i => (i < 5 ? first : second).TryAcquireSemaphoreAsync("a", 3).AsTask());
        var held = (await Task.WhenAll(tries)).OfType<IDistributedSynchronizationHandle>().ToList();
        Assert.Equal(3, held.Count);
        var waiting = second.AcquireSemaphoreAsync("a", 3).AsTask();
        await held[0].DisposeAsync();
        held[0] = await waiting;
        Assert.Null(await AfterTheWaitAsync(first.TryAcquireSemaphoreAsync("a", 3, Wait).AsTask()));
        held.ForEach(static handle => handle.Dispose());
    }

    [Fact]
    public async Task A_writer_waits_for_readers_and_keeps_new_ones_out()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var readers = new[] { await first.AcquireReadLockAsync("a"), await second.AcquireReadLockAsync("a") };
        Assert.Throws<InvalidOperationException>(((FlotillaLockHandle)readers[0]).Fenced);
        Assert.Null(await second.TryAcquireWriteLockAsync("a"));
        await (await first.TryAcquireReadLockAsync("a"))!.DisposeAsync();
        await readers[0].DisposeAsync();
        Assert.Null(await second.TryAcquireWriteLockAsync("a"));

        var writing = second.AcquireWriteLockAsync("a").AsTask();
        await shared.UntilAsync($"{_own}{{a}}a/writer", static records => records is [_], "the writer waits");
        Assert.Null(await first.TryAcquireReadLockAsync("a"));
        Assert.False(writing.IsCompleted);
        await readers[1].DisposeAsync();
        var writer = await writing;
        var reading = Task.WhenAll(first.AcquireReadLockAsync("a").AsTask(), first.AcquireReadLockAsync("a").AsTask());
        Assert.True(await WritesAsync((FlotillaLockHandle)writer, "{a}x"));
        Assert.Null(await AfterTheWaitAsync(first.TryAcquireReadLockAsync("a", Wait).AsTask()));
        Assert.False(reading.IsCompleted);
        await writer.DisposeAsync();
        Array.ForEach(await reading, static handle => handle.Dispose());
    }

    [Fact]
    public async Task A_writer_whose_lease_has_ended_can_not_write_beside_a_reader()
    {
        using var locks = Locks();
        await using var writer = (FlotillaLockHandle)await locks.AcquireWriteLockAsync("a");
        await shared.Database.DeleteAsync($"{_own}{{a}}a/writer");
        await using var reader = await locks.AcquireReadLockAsync("a");
        Assert.False(await WritesAsync(writer, "{a}x"));
    }

    [Fact]
    public async Task A_waiter_for_a_lock_does_not_hold_up_a_semaphore_of_the_same_name()
    {
        using var locks = Locks();
        var held = await locks.AcquireAsync("a");
        var waiting = locks.AcquireAsync("a");
        await (await locks.AcquireSemaphoreAsync("a", 1)).DisposeAsync();
        await (await locks.AcquireWriteLockAsync("a")).DisposeAsync();
        await held.DisposeAsync();
        await (await waiting).DisposeAsync();
    }

    [Fact]
    public async Task A_lock_that_was_taken_without_an_answer_is_given_back()
    {
        using FlotillaLocks first = Locks(new OwnDatabase(shared.Database) { LosesCommits = true }), second = Locks();
        await Assert.ThrowsAsync<FlotillaException>(() => first.AcquireAsync("a"));
        await (await second.AcquireAsync("a")).DisposeAsync();
    }

    [Fact]
    public async Task A_leader_that_loses_its_lock_or_the_cluster_stands_again()
    {
        using var locks = Locks();
        var terms = new List<RecordVersion>();
        var leading = locks.LeadAsync("a", async (handle, cancel) =>
        {
            terms.Add(handle.FencingToken);
            if (terms.Count == 2)
            {
                throw new FlotillaException(CallOutcome.Unavailable, "no_quorum", "the cluster is down");
            }

            if (terms.Count == 1)
            {
                await shared.Database.DeleteAsync($"{_own}{{a}}a/lock", CancellationToken.None);
                await _clock.PassAsync(Lease / 3);
                await Task.Delay(Timeout.InfiniteTimeSpan, cancel);
            }
        });
        await _clock.PassAsync(TimeSpan.FromSeconds(1));
        await leading;
        Assert.True(terms[2] > terms[1] && terms[1] > terms[0]);
        Assert.Null(await locks.HolderOfAsync("a"));
    }

    [Fact]
    public async Task A_fenced_transaction_writes_nothing_after_another_holder_and_its_leader_stands_again()
    {
        using FlotillaLocks first = Locks(), second = Locks();
        var terms = 0;
        await first.LeadAsync("a", (handle, cancel) => shared.Database.TransactAsync(
            async tx =>
            {
                handle.Fence(tx);
                tx.Put(_own + "log", $"{await tx.GetStringAsync(_own + "log")}term {++terms}");
                if (terms == 1)
                {
                    await shared.Database.DeleteAsync($"{_own}{{a}}a/lock", cancel);
                    await (await second.AcquireAsync("a", cancel: cancel)).DisposeAsync();
                }
            },
            cancel));
        Assert.Equal("term 2", await shared.Database.GetStringAsync(_own + "log"));
    }

    private static bool IsTicket(FlotillaRecord record) => !record.Key.ToString().Contains("/wait-n-", StringComparison.Ordinal);

    private FlotillaLocks Locks(IFlotillaDatabase? database = null) =>
        new(database ?? shared.Database, new FlotillaLockOptions { Prefix = _own, Lease = Lease }, logger: null, _clock, 2 * Lease);

    private Task TicketsAsync(int count) =>
        shared.UntilAsync($"{_own}{{a}}a/wait-", records => records.Count(IsTicket) == count, "the tickets");

    private async Task<T> AfterTheWaitAsync<T>(Task<T> waiting)
    {
        await _clock.PassAsync(Wait);
        return await waiting;
    }

    private async Task<bool> WritesAsync(FlotillaLockHandle handle, string key) =>
        (await shared.Database.CommitAsync(handle.Fenced().Put(key, "x"))).Committed;
}
