using System.Buffers;
using System.Collections.Concurrent;
using System.ComponentModel;
using System.Diagnostics.CodeAnalysis;
using Flotilla.Client;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using static Microsoft.Extensions.Caching.Hybrid.HybridCacheEntryFlags;

namespace Flotilla.Extensions.Tests.Contracts;

public abstract class HybridCacheContract : Contract<HybridCache>
{
    [Fact]
    public async Task Nobody_changes_the_value_of_another_caller()
    {
        var cache = Process();
        List<int> given = [100], made = [100];
        await cache.SetAsync("set", given);
        await cache.GetOrCreateAsync("made", _ => ValueTask.FromResult(made));
        await cache.SetAsync("bytes", new byte[] { 100 });
        given[0] = made[0] = (await ReadAsync<List<int>>(cache, "set"))[0] = (await ReadAsync<byte[]>(cache, "bytes"))[0] = 50;
        Assert.Equal([100], await ReadAsync<List<int>>(cache, "set"));
        Assert.Equal([100], await ReadAsync<List<int>>(cache, "made"));
        Assert.Equal([100], await ReadAsync<byte[]>(cache, "bytes"));
    }

    [Fact]
    public async Task Callers_share_a_value_that_says_it_is_immutable()
    {
        var (cache, value) = (Process(), new Frozen(1));
        await cache.SetAsync("a", value, new() { Flags = DisableDistributedCache });
        Assert.Same(value, await ReadAsync<Frozen>(cache, "a"));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_registered_serializer_writes_and_reads(bool isFactory)
    {
        await Process(Serializer).SetAsync("a", Money.Of(42));
        Assert.Equal(42, (await ReadAsync<Money>(Process(Serializer), "a")).Cents);

        void Serializer(IServiceCollection services) => _ = isFactory
            ? services.AddHybridCache().AddSerializerFactory<MoneyBytes>()
            : services.AddHybridCache().AddSerializer<Money, MoneyBytes>();
    }

    [Theory]
    [InlineData(null, null, null, 5)]
    [InlineData(20, null, null, 20)]
    [InlineData(20, 60, null, 60)]
    [InlineData(null, null, 1, 5)]
    [InlineData(null, null, 60, 5)]
    public async Task An_entry_lives_as_long_as_its_own_options_or_else_the_defaults_say(int? usual, int? own, int? local, int minutes)
    {
        var cache = Process(Options(options => options.DefaultEntryOptions = new() { Expiration = usual * TimeSpan.FromMinutes(1) }));
        var before = DateTimeOffset.UtcNow;
        await cache.SetAsync("a", 1, new() { Expiration = own * Hour / 60, LocalCacheExpiration = local * Hour / 60 });
        var written = (await ExpiryAsync("a")).AddMinutes(-minutes);
        Assert.InRange(written, before.AddSeconds(-2), DateTimeOffset.UtcNow.AddSeconds(2));
    }

    [Fact]
    public async Task A_local_copy_can_end_before_its_entry()
    {
        var cache = Process();
        await cache.SetAsync("a", 1, new() { Expiration = Hour, LocalCacheExpiration = TimeSpan.FromMilliseconds(50) });
        await Eventually.IsTrueAsync(async () => await ReadAsync<int>(cache, "a", DisableDistributedCache) == 0, "the copy has ended");
        Assert.Equal(1, await ReadAsync<int>(cache, "a"));
    }

    [Fact]
    public async Task Local_entries_of_two_processes_do_not_meet()
    {
        var local = Options(static options => options.DefaultEntryOptions = new() { Flags = DisableDistributedCache });
        HybridCache[] caches = [Process(local), Process(local)];
        var (other, made) = (Process(), 0);
        for (var i = 0; i < 10; i++)
        {
            Assert.Equal((i % 2) + 1, await caches[i % 2].GetOrCreateAsync("a", _ => ValueTask.FromResult(++made)));
            await other.SetAsync("b", i); // Takes as long as an announcement would.
        }

        Assert.Equal(0, await ReadAsync<int>(other, "a"));
    }

    [Fact]
    public async Task A_million_bytes_fit()
    {
        var (writer, reader, bytes, text) = (Process(), Process(), new byte[1_000_000], new string('é', 500_000));
        new Random(1).NextBytes(bytes);
        await writer.SetAsync("bytes", bytes);
        await writer.SetAsync("text", text);
        Assert.True((await ReadAsync<byte[]>(reader, "bytes")).AsSpan().SequenceEqual(bytes));
        Assert.Equal(text, await ReadAsync<string>(reader, "text"));
    }

    [Theory, InlineData("long key", "v"), InlineData("k", "long value"), InlineData(" ", "v")]
    public async Task What_exceeds_a_limit_is_returned_but_not_shared(string key, string value)
    {
        var cache = Process(Options(static options => (options.MaximumKeyLength, options.MaximumPayloadBytes) = (5, 5)));
        Assert.Equal(value, await cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(value)));
        Assert.Null(await ReadAsync<string>(Process(), key));
    }

    [Fact]
    public async Task A_record_that_is_no_entry_is_a_miss()
    {
        await StoreAsync("a", "nonsense"u8.ToArray());
        Assert.Equal(7, await Process().GetOrCreateAsync("a", static _ => ValueTask.FromResult(7)));
    }

    [Theory, InlineData("tag", 2), InlineData("*", 0)]
    public async Task A_removed_tag_ends_its_entries(string tag, int other)
    {
        var cache = Process();
        await cache.SetAsync("a", 1, tags: ["tag"]);
        await cache.SetAsync("b", 2);
        await cache.RemoveByTagAsync(tag);
        Assert.Equal((0, other), (await ReadAsync<int>(cache, "a"), await ReadAsync<int>(cache, "b")));
    }

    [Fact]
    public async Task Callers_of_one_key_share_a_factory_and_its_failure_is_not_kept()
    {
        var (cache, calls, result) = (Process(), 0, new TaskCompletionSource<int>());
        await Assert.ThrowsAsync<IOException>(() => cache.GetOrCreateAsync<int>("a", static _ => throw new IOException()).AsTask());
        var callers = Enumerable.Range(0, 5).Select(_ => cache.GetOrCreateAsync("a", MakeAsync).AsTask()).ToList();
        result.SetResult(7);
        Assert.All(await Task.WhenAll(callers), static value => Assert.Equal(8, value));

        async ValueTask<int> MakeAsync(CancellationToken cancel) => Interlocked.Increment(ref calls) + await result.Task;
    }

    [Theory, InlineData(0), InlineData(1)]
    public async Task A_caller_that_gives_up_leaves_at_once_and_the_factory_goes_on_for_the_other(int leaving)
    {
        var (cache, factory) = (Process(), new HeldFactory());
        using CancellationTokenSource first = new(), second = new();
        CancellationTokenSource[] cancels = [first, second];
        var callers = Array.ConvertAll(cancels, cancel => factory.GetAsync(cache, None, cancel.Token));
        await factory.CalledAsync(1);
        await cancels[leaving].CancelAsync();
        var failure = await Assert.ThrowsAnyAsync<OperationCanceledException>(() => callers[leaving]);
        Assert.Equal(cancels[leaving].Token, failure.CancellationToken);
        Assert.False(factory.Calls.Single().Token.IsCancellationRequested);
        factory.Calls.Single().Result.SetResult(7);
        Assert.Equal((7, 7), (await callers[1 - leaving], await ReadAsync<int>(cache, "a")));
    }

    [Fact]
    public async Task When_all_callers_give_up_the_factory_is_cancelled_and_the_next_caller_does_not_wait_for_it()
    {
        var (cache, factory) = (Process(), new HeldFactory());
        using var cancel = new CancellationTokenSource();
        Task[] callers = [factory.GetAsync(cache, None, cancel.Token), factory.GetAsync(cache, None, cancel.Token)];
        await factory.CalledAsync(1);
        await cancel.CancelAsync();
        await Assert.AllAsync(callers, static caller => Assert.ThrowsAnyAsync<OperationCanceledException>(() => caller));
        Assert.True(factory.Calls.Single().Token.IsCancellationRequested);

        var next = factory.GetAsync(cache);
        await factory.CalledAsync(2);
        factory.Calls.Last().Result.SetResult(2);
        Assert.Equal(2, await next);
        factory.Calls.First().Result.SetResult(1);
        Assert.Equal(2, await ReadAsync<int>(cache, "a"));
    }

    [Fact]
    public async Task All_callers_get_the_failure_of_their_one_factory()
    {
        var (cache, factory) = (Process(), new HeldFactory());
        var callers = Enumerable.Range(0, 5).Select(_ => factory.GetAsync(cache)).ToList();
        await factory.CalledAsync(1);
        factory.Calls.Single().Result.SetException(new IOException());
        await Assert.AllAsync(callers, static caller => Assert.ThrowsAsync<IOException>(() => caller));
        Assert.Single(factory.Calls);
    }

    [Fact]
    public async Task Callers_share_a_factory_even_if_nothing_is_stored()
    {
        var (cache, factory) = (Process(), new HeldFactory());
        var flags = DisableLocalCache | DisableDistributedCache;
        var callers = Enumerable.Range(0, 5).Select(_ => factory.GetAsync(cache, flags)).ToList();
        await factory.CalledAsync(1);
        factory.Calls.Single().Result.SetResult(7);
        Assert.All(await Task.WhenAll(callers), static value => Assert.Equal(7, value));
    }

    [Fact]
    public async Task A_running_factory_holds_up_no_write_and_no_caller_with_other_flags()
    {
        var (cache, factory) = (Process(), new HeldFactory());
        var slow = factory.GetAsync(cache);
        await factory.CalledAsync(1);
        Assert.Equal(0, await ReadAsync<int>(cache, "a"));
        var uncached = new HybridCacheEntryOptions { Flags = DisableLocalCache | DisableDistributedCache };
        Assert.Equal(2, await cache.GetOrCreateAsync("a", static _ => ValueTask.FromResult(2), uncached));
        await cache.SetAsync("a", 3);
        Assert.Equal(3, await factory.GetAsync(cache));
        factory.Calls.Single().Result.SetResult(1);
        Assert.Equal(1, await slow);
    }

    [Theory, InlineData("a"), InlineData(" ")]
    public async Task A_token_that_is_cancelled_already_throws_even_for_a_hit(string key)
    {
        var cache = Process();
        await cache.SetAsync("a", 1);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(async () =>
            await cache.GetOrCreateAsync(key, static _ => ValueTask.FromResult(2), cancellationToken: new CancellationToken(true)));
    }

    [Fact]
    public async Task A_factory_sees_the_options_of_its_call_and_chooses_the_expiry()
    {
        var before = DateTimeOffset.UtcNow;
        await Process().GetOrCreateAsync("a", MakeAsync, new() { Expiration = Hour, LocalSize = 7 });
        await IsStoredAsync("a");
        Assert.InRange(await ExpiryAsync("a") - (2 * Hour), before.AddSeconds(-2), DateTimeOffset.UtcNow.AddSeconds(2));

        static ValueTask<int> MakeAsync(HybridCacheEntryContext context, CancellationToken cancel)
        {
            Assert.Equal((Hour, 7, null), (context.Expiration, context.LocalSize, context.Flags));
            context.Expiration = 2 * Hour;
            return new(1);
        }
    }

    [Theory]
    [InlineData(None, DisableDistributedCacheWrite, 1, 0)]
    [InlineData(None, DisableLocalCacheWrite, 0, 1)]
    [InlineData(None, DisableLocalCache | DisableDistributedCache, 0, 0)]
    [InlineData(DisableLocalCacheWrite | DisableDistributedCacheWrite, None, 1, 1)]
    public async Task A_factory_chooses_where_its_value_is_stored(
        HybridCacheEntryFlags given, HybridCacheEntryFlags chosen, int local, int stored)
    {
        var cache = Process();
        await cache.GetOrCreateAsync("a", MakeAsync, new() { Flags = given });
        await (stored == 1 ? IsStoredAsync("a") : Task.CompletedTask);
        Assert.Equal((local, stored), (await ReadAsync<int>(cache, "a", DisableDistributedCache), await ReadAsync<int>(Process(), "a")));

        ValueTask<int> MakeAsync(HybridCacheEntryContext context, CancellationToken cancel)
        {
            context.Flags = chosen;
            return new(1);
        }
    }

    [Fact]
    public async Task Each_overload_keeps_a_local_copy_of_what_another_process_has_stored()
    {
        var writer = Process();
        var reader = Process();
        Func<CancellationToken, ValueTask<int>> plain = static _ => new(0);
        Func<HybridCacheEntryContext, CancellationToken, ValueTask<int>> withContext = static (_, _) => new(0);
        Func<string, ValueTask<int>>[] overloads =
        [
            key => reader.GetOrCreateAsync(key, plain),
            key => reader.GetOrCreateAsync(key.AsSpan(), plain),
            key => reader.GetOrCreateAsync($"{key}", plain),
            key => reader.GetOrCreateAsync(key, withContext),
            key => reader.GetOrCreateAsync(key.AsSpan(), withContext),
            key => reader.GetOrCreateAsync($"{key}", withContext),
        ];
        foreach (var (index, overload) in overloads.Index())
        {
            await writer.SetAsync($"{index}", 1);

            // A notification of the write may still arrive after the read, and then ends Flotilla's copy.
            await Eventually.IsTrueAsync(
                async () => await overload($"{index}") == 1 && await ReadAsync<int>(reader, $"{index}", DisableDistributedCache) == 1,
                $"overload {index} has kept a copy");
        }
    }

    [Fact]
    public async Task Callers_share_a_factory_with_a_context()
    {
        var cache = Process();
        var calls = 0;
        var result = new TaskCompletionSource<int>();
        var callers = Enumerable.Range(0, 5).Select(_ => cache.GetOrCreateAsync("a", MakeAsync).AsTask()).ToList();
        result.SetResult(7);
        Assert.All(await Task.WhenAll(callers), static value => Assert.Equal(8, value));

        async ValueTask<int> MakeAsync(HybridCacheEntryContext context, CancellationToken cancel) =>
            Interlocked.Increment(ref calls) + await result.Task;
    }

    [Fact]
    public async Task Several_keys_and_tags_are_removed_and_a_negative_size_is_refused()
    {
        var cache = Process();
        string[] keys = ["a", "b", "c", "d"];
        await Task.WhenAll(keys.Select(key => cache.SetAsync(key, 1, tags: [key]).AsTask()));
        await cache.RemoveAsync(["a", "b", new string('k', 5000)]);
        await cache.RemoveByTagAsync(["c", null!, "d"]);
        await Assert.AllAsync(keys, async key => Assert.Equal(0, await ReadAsync<int>(cache, key)));
        await Assert.ThrowsAsync<ArgumentException>(async () => await cache.SetAsync("a", 1, new() { LocalSize = -1 }));
    }

    [Fact]
    public async Task Keys_that_are_not_valid_Unicode_do_not_meet()
    {
        await Process().SetAsync("a\uD800", 1);
        Assert.Equal(0, await ReadAsync<int>(Process(), "a\uD801"));
    }

    [Fact]
    public async Task Tuples_and_fields_reach_another_process()
    {
        var writer = Process();
        var reader = Process();
        await writer.SetAsync("list", new List<(int, string)> { (7, "seven") });
        await writer.SetAsync("member", new Holder((7, "seven")));
        Assert.Equal([(7, "seven")], await ReadAsync<List<(int, string)>>(reader, "list"));
        Assert.Equal(new Holder((7, "seven")), await ReadAsync<Holder>(reader, "member"));
    }

    protected abstract Task<DateTimeOffset> ExpiryAsync(string key);

    protected abstract Task StoreAsync(string key, byte[] bytes);

    private static Action<IServiceCollection> Options(Action<HybridCacheOptions> set) => services => services.Configure(set);

    private static ValueTask<T> ReadAsync<T>(HybridCache cache, string key, HybridCacheEntryFlags flags = None) =>
        cache.GetOrCreateAsync<T>(key, static _ => throw new InvalidOperationException(), new() { Flags = flags | DisableUnderlyingData });

    // Microsoft's cache returns the value of a factory first, and stores it in the background.
    private Task IsStoredAsync(string key)
    {
        var other = Process();
        return Eventually.IsTrueAsync(async () => await ReadAsync<int>(other, key) == 1, "the value is stored");
    }

    public sealed class Ours(SharedCluster shared) : HybridCacheContract
    {
        protected override void Add(IServiceCollection services) => shared.AddTo(services).WithHybridCache(prefix: Own);

        protected override async Task<DateTimeOffset> ExpiryAsync(string key) => DateTimeOffset.FromUnixTimeMilliseconds(
            (await shared.Database.Client.ListAsync(((FlotillaBytes)$"{Own}v2/{key}").Memory, 1)).Document!.Items[0].ExpiresAtMs!.Value);

        protected override Task StoreAsync(string key, byte[] bytes) => shared.Database.PutAsync($"{Own}v2/{key}", bytes).AsTask();
    }

    public sealed class Microsofts(SharedRedis redis) : HybridCacheContract
    {
        protected override void Add(IServiceCollection services) =>
            services.AddSingleton<IDistributedCache>(redis.Cache(Own)).AddHybridCache();

        protected override async Task<DateTimeOffset> ExpiryAsync(string key) =>
            new((await redis.Connection.GetDatabase().KeyExpireTimeAsync(Own + key))!.Value);

        protected override Task StoreAsync(string key, byte[] bytes) => redis.Cache(Own).SetAsync(key, bytes);
    }

    /// <summary>A factory for the key "a" that ignores its token, and ends when the test says so.</summary>
    private sealed class HeldFactory
    {
        private readonly Notifier _called = new();

        public ConcurrentQueue<(CancellationToken Token, TaskCompletionSource<int> Result)> Calls { get; } = [];

        public Task CalledAsync(int times) => _called.UntilAsync(() => Calls.Count >= times, "the factory runs");

        public Task<int> GetAsync(HybridCache cache, HybridCacheEntryFlags flags = None, CancellationToken cancel = default) =>
            cache.GetOrCreateAsync("a", MakeAsync, new() { Flags = flags }, cancellationToken: cancel).AsTask();

        private ValueTask<int> MakeAsync(CancellationToken cancel)
        {
            var result = new TaskCompletionSource<int>();
            Calls.Enqueue((cancel, result));
            _called.Notify();
            return new(result.Task);
        }
    }

    private sealed record Holder((int, string) Pair);

    [ImmutableObject(true)]
    private sealed record Frozen(int Number);

    /// <summary>JSON loses its member.</summary>
    private sealed class Money
    {
        public int Cents { get; private init; }

        public static Money Of(int cents) => new() { Cents = cents };
    }

    private sealed class MoneyBytes : IHybridCacheSerializer<Money>, IHybridCacheSerializerFactory
    {
        public Money Deserialize(ReadOnlySequence<byte> source) => Money.Of(BitConverter.ToInt32(source.ToArray()));

        public void Serialize(Money value, IBufferWriter<byte> target) => target.Write(BitConverter.GetBytes(value.Cents));

        public bool TryCreateSerializer<T>([NotNullWhen(true)] out IHybridCacheSerializer<T>? serializer) =>
            (serializer = this as IHybridCacheSerializer<T>) is not null;
    }
}
