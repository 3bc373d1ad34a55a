using Flotilla.Extensions.Locks;
using Medallion.Threading;
using Medallion.Threading.Redis;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Contracts;

public abstract class LockContract : Contract<IDistributedLockProvider>
{
    [Fact]
    public async Task Each_name_is_a_lock_of_its_own()
    {
        var (first, second, longText) = (Process(), Process(), new string('é', 3000));
        string[] names = ["", " ", "a", "A", "}", "}a", "{}", "a/lock", "..", "\0", "\ud800", longText, longText + "!", "{a}" + longText];
        var held = await Task.WhenAll(names.Select(name => first.TryAcquireLockAsync(name).AsTask()));
        Assert.All(held, Assert.NotNull);
        Assert.All(await Task.WhenAll(names.Select(name => second.TryAcquireLockAsync(name).AsTask())), Assert.Null);
        await Task.WhenAll(held.Select(static handle => handle!.DisposeAsync().AsTask()));
    }

    [Fact]
    public async Task A_wait_ends_by_its_time_its_token_or_the_release_and_a_second_release_does_nothing()
    {
        var (first, second) = (Process().CreateLock("a"), Process().CreateLock("a"));
        var held = await first.AcquireAsync();
        Assert.Null(await first.TryAcquireAsync());
        await Assert.ThrowsAsync<TimeoutException>(() => second.AcquireAsync(TimeSpan.Zero).AsTask());
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => second.AcquireAsync(-Hour).AsTask());
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => second.AcquireAsync(Hour, new CancellationToken(true)).AsTask());
        var waiting = second.AcquireAsync().AsTask();
        await held.DisposeAsync();
        await using var next = await waiting;
        await held.DisposeAsync();
        Assert.Null(await first.TryAcquireAsync());
    }

    [Fact]
    public async Task A_semaphore_has_its_count_and_readers_exclude_only_writers()
    {
        var provider = Process();
        var seats = ((IDistributedSemaphoreProvider)provider).CreateSemaphore(Own + "seats", 2);
        var shared = ((IDistributedReaderWriterLockProvider)provider).CreateReaderWriterLock(Own + "shared");
        Assert.Throws<ArgumentOutOfRangeException>(() => ((IDistributedSemaphoreProvider)provider).CreateSemaphore("none", 0));
        await using (await seats.AcquireAsync())
        await using (await seats.AcquireAsync())
        await using (await shared.AcquireReadLockAsync())
        await using (await shared.AcquireReadLockAsync())
        {
            Assert.Null(await seats.TryAcquireAsync());
            Assert.Null(await shared.TryAcquireWriteLockAsync());
        }

        await using var seat = await seats.AcquireAsync();
        await using var writer = await shared.AcquireWriteLockAsync();
        Assert.Null(await shared.TryAcquireReadLockAsync());
    }

    public sealed class Ours(SharedCluster shared) : LockContract
    {
        protected override void Add(IServiceCollection services) =>
            shared.AddTo(services).WithLocks(new FlotillaLockOptions { Prefix = Own, Lease = Hour });
    }

    public sealed class OnRedis(SharedRedis redis) : LockContract
    {
        protected override void Add(IServiceCollection services) => services.AddSingleton<IDistributedLockProvider>(
            new RedisDistributedSynchronizationProvider(redis.Connection.GetDatabase(1), static options => options.Expiry(Hour)));
    }
}
