using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Extensions.Locks;
using Flotilla.Local;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests;

/// <summary>A node recognizes the records that the packages really write, so a Redis client can't flush them.</summary>
public sealed class RedisFlushTests(SharedCluster shared)
{
    [Fact]
    public async Task A_flush_is_refused_while_any_one_record_of_a_queue_a_lock_or_Data_Protection_exists()
    {
        var port = TestPorts.Next();
        await using var cluster = await FlotillaCluster.StartAsync(nodes: 1, ["--resp", $"127.0.0.1:{port}"]);
        using var database = SharedCluster.Connect(cluster.ConnectionString);
        using var redis = await RedisConnection.OpenAsync(port);
        var records = await RecordsOfAnApplicationAsync();
        Assert.Equal(9, records.Count);
        foreach (var record in records)
        {
            await database.PutAsync(record.Key, record.Value);
            Assert.Contains($"'{record.Key}' belongs to", await redis.CallAsync("FLUSHDB"), StringComparison.Ordinal);
            Assert.True(await database.DeleteAsync(record.Key));
        }

        Assert.Equal("+OK", await redis.CallAsync("FLUSHDB"));
    }

    [Fact]
    public void The_keys_of_a_lock_are_recognized_whatever_its_name_and_prefix_are()
    {
        string[] names = ["a", "", "a/b c", "x{tag}y", "}{", "{}", "ä%41", "\ud800", new('n', 3000), new('n', 5000)];
        foreach (var prefix in new[] { "", "locks/", "my:{tag}" })
        {
            var store = new LockStore(shared.Database, prefix, TimeSpan.FromSeconds(1), TimeProvider.System, Logger: null!);
            var keys = names.Select(name => store.FolderOf(name, "fence-of-lock"))
                .SelectMany(static folder => new[] { "lock", "writer", "fence-of-writer", "wait-rw-0a1b2c", "wait-n-0a1b2c" }
                    .Select(part => folder + part));
            Assert.All(keys, static key => Assert.True(LockKeys.IsKey(key)));
        }
    }

    // A job and its ID; a lease and a fence each for a lock and a semaphore; a reader; a Data Protection key and its revocation.
    private async Task<List<FlotillaRecord>> RecordsOfAnApplicationAsync()
    {
        var prefix = SharedCluster.NewPrefix();
        await shared.Database.EnqueueAsync(new JobQueue<string>("refunds", prefix), "order-17", id: "17");
        using var locks = new FlotillaLocks(shared.Database, new FlotillaLockOptions { Prefix = prefix });
        await using var held = await locks.AcquireAsync("invoices");
        await using var seat = await locks.CreateSemaphore("printers", 2).AcquireAsync();
        await using var reading = await locks.CreateReaderWriterLock("prices").AcquireReadLockAsync();

        await using var app = shared.App(flotilla => flotilla.WithDataProtection($"{prefix}ring-"));
        var keyManager = app.GetRequiredService<IKeyManager>();
        keyManager.RevokeKey(keyManager.CreateNewKey(DateTimeOffset.UtcNow, DateTimeOffset.UtcNow.AddDays(1)).KeyId);
        return await shared.Database.ScanAsync(prefix).ToListAsync();
    }
}
