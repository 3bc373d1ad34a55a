using System.Collections.Immutable;
using System.Collections.ObjectModel;
using System.Numerics;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Client;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Extensions.Tests.Shapes;

/// <summary>Each shape of type comes back equal from each JSON method and from a queue, or is refused before anything is written.</summary>
public sealed class ShapeTests(SharedCluster shared)
{
    private static readonly Sms Sms = new("hello", "123");

    private static readonly Dictionary<string, Func<ShapeTests, Task>> Table = new()
    {
        ["record"] = Kept(new Message("Привет <b>😀")),
        ["null"] = Kept<Message?>(null),
        ["enum"] = Kept(DayOfWeek.Friday),
        ["time"] = Kept(new DateTimeOffset(2027, 1, 2, 3, 4, 5, TimeSpan.FromHours(2)), static time => $"{time:O}"),
        ["bytes"] = Kept<byte[]>([0, 255]),
        ["not a number"] = Kept(double.NaN),
        ["anonymous type"] = Kept(new { Order = 17 }),
        ["required member"] = Kept(new Required { Name = "ann" }, static value => value.Name),
        ["omitted null"] = Kept(new OmittedDefault(Note: null)),
        ["dictionary"] = Kept(new Dictionary<string, int> { ["A"] = 1 }),
        ["queue"] = Kept(new Queue<int>([1, 2])),
        ["immutable array"] = Kept(ImmutableArray.Create(1, 2), static value => value.ToList()),
        ["pair"] = Kept(KeyValuePair.Create("ann", 70)),
        ["tuple class"] = Kept(Tuple.Create(70, "ann")),
        ["record of the client"] = Kept(new FlotillaRecord("k", "v", RecordVersion.Parse("1.0.2.0"))),
        ["named derived type"] = Kept<Animal>(new Dog("rex", 3)),
        ["union"] = Kept<FlagOrText>("ann", static value => value.Value),
        ["object that is JSON"] = Kept(new Untyped(JsonElement.Parse("[1]")), static value => $"{value.Data}"),
        ["cache, lock and ignored member"] = Kept(new Cached { Name = "ann", Events = { "renamed" } }, static value => value.Shouted),
        ["field beside its property"] = Kept(new FieldBesideProperty { Order = 17 }, static value => value.Order),
        ["computed members"] = Kept(new WithViews([new Pen(3)]), static value => value.Pens),
        ["comparers"] = Kept(
            new WithComparers { Headers = { ["Host"] = 1 }, Names = { "Ann" } },
            static value => (value.Headers.ContainsKey("HOST"), value.Names.Contains("ANN"))),

        // The default options restore these. A generated contract without options cannot, so it refuses them.
        ["tuple"] = Restored(("ann", 70), "Item1"),
        ["list of tuples"] = Restored<List<(int, int)>>([(1, 2)], "Item1"),
        ["vector"] = Restored(new Vector2(1, 2), "Vector2.X"),
        ["public field"] = Restored(new PublicField { Order = 17 }, "PublicField.Order", static value => value.Order),
        ["read-only field"] = Restored(new ReadOnlyField(17), "ReadOnlyField.Order", static value => value.Order),
        ["private setter"] = Restored(Placed(new PrivateSetter()), "PrivateSetter.Order", static value => value.Order),
        ["inherited private setter"] = Restored(Placed(new InheritedSetter()), "InheritedSetter.Order", static value => value.Order),
        ["list without a setter"] = Restored(new GetOnlyList { Lines = { "a" } }, "GetOnlyList.Lines", static value => value.Lines),
        ["list in a record"] = Restored(new RecordWithList("a") { Lines = { 1 } }, "RecordWithList.Lines", static value => value.Lines),
        ["initialized property"] = Restored(new GeneratedId(), "GeneratedId.Id", static value => value.Id),
        ["read-only struct"] = Restored(new Money(1.5m), "Money.Amount"),
        ["nullable struct"] = Restored<Money?>(new Money(1.5m), "Money.Amount"),
        ["closed hierarchy"] = Restored<Payment>(new Card("4111"), "Number"),

        ["derived record"] = Refused<Message>(Sms, "Phone"),
        ["derived member"] = Refused(new Envelope(Sms), "Content"),
        ["derived element"] = Refused<List<Message>>([new("a"), Sms], "Phone"),
        ["derived element of a query"] = Refused(Enumerable.Range(0, 1).Select(static Message (_) => Sms), "Phone"),
        ["derived type without a name"] = Refused<Animal>(new Cat("tom", 9), "Cat"),
        ["interface"] = Refused<IPriced>(new Pen(3), "Pen"),
        ["ambiguous union"] = Refused<PenOrSms>(Sms, "PenOrSms"),
        ["object"] = Refused(new Untyped(17), "Data"),
        ["dictionary of objects"] = Refused(new Dictionary<string, object> { ["order"] = 17 }, "Int32"),
        ["private list"] = Refused(new Basket().With("pen"), "Basket.items"),
        ["internal property"] = Refused(new HiddenState { Secret = 17 }, "HiddenState.Secret"),
        ["unbound parameter"] = Refused(new UnboundParameter(1700), "UnboundParameter"),
        ["private constructor"] = Refused(PrivateConstructor.Of(17), "PrivateConstructor"),
        ["collection with a property"] = Refused(new Page { Total = 17 }, "Page.Total"),
        ["derived collection"] = Refused<List<int>>(new Page { Total = 17 }, "Total"),
        ["omitted zero"] = Refused(new OmittedDefault("a", Copies: 0), "OmittedDefault.Copies"),
        ["stack"] = Refused(new Stack<int>([1, 2]), "reverse order"),
        ["read-only collection"] = Refused(new ReadOnlyCollection<int>([1]), "ReadOnlyCollection<Int32>"),
        ["half a character"] = Refused(new Message("😀"[..1]), "Text"),
    };

    private readonly string _own = SharedCluster.NewPrefix();
    private readonly FlotillaDatabase _db = shared.Database;

    public static TheoryData<string> Shapes => [.. Table.Keys];

    [Theory, MemberData(nameof(Shapes))]
    public Task A_value_comes_back_or_is_refused(string shape) => Table[shape](this);

    private static T Placed<T>(T value)
        where T : PrivateSetter
    {
        value.Place(17);
        return value;
    }

    private static Func<ShapeTests, Task> Kept<T>(T value, Func<T, object?>? stateOf = null) =>
        test => test.RunAsync(value, stateOf, byDefault: null, generated: null);

    private static Func<ShapeTests, Task> Restored<T>(T value, string member, Func<T, object?>? stateOf = null) =>
        test => test.RunAsync(value, stateOf, byDefault: null, generated: member);

    private static Func<ShapeTests, Task> Refused<T>(T value, string member) =>
        test => test.RunAsync(value, stateOf: null, byDefault: member, generated: member);

    // "byDefault" and "generated" are what the refusal must name with each kind of contract, or null if the value must come back.
    private async Task RunAsync<T>(T value, Func<T, object?>? stateOf, string? byDefault, string? generated)
    {
        stateOf ??= static value => value;
        await CheckAsync(byDefault, _own + "default/", DefaultTrips(value));
        if (GeneratedShapes.Default.GetTypeInfo(typeof(T)) is JsonTypeInfo<T> type && value is not double)
        {
            await CheckAsync(generated, _own + "generated/", GeneratedTrips(value, type));
        }

        async Task CheckAsync(string? refusedMember, string prefix, Func<string, Task<T?>>[] trips)
        {
            foreach (var (index, trip) in trips.Index())
            {
                var key = $"{prefix}{index}/";
                if (refusedMember is null)
                {
                    Assert.Equal(stateOf(value), stateOf((await trip(key))!));
                    continue;
                }

                var refusal = await Assert.ThrowsAsync<NotSupportedException>(() => trip(key));
                Assert.Contains(typeof(T).Name.Split('`')[0], refusal.Message, StringComparison.Ordinal);
                Assert.Contains(refusedMember, refusal.Message, StringComparison.Ordinal);
                Assert.Empty(await _db.ScanAsync(key).ToListAsync());
            }
        }
    }

    private Func<string, Task<T?>>[] DefaultTrips<T>(T value) =>
    [
        key => WriteAndReadAsync(_db.PutJsonAsync(key, value).AsTask(), () => _db.GetJsonAsync<T>(key).AsTask()),
        key => WriteAndReadAsync(_db.UpdateJsonAsync<T>(key, _ => value).AsTask(), () => _db.GetJsonAsync<T>(key).AsTask()),
        key => WriteAndReadAsync(
            InTransactionAsync(key, tx => tx.PutJson(key, value)), () => _db.TransactAsync(tx => tx.GetJsonAsync<T>(key))),
        _ => Task.FromResult(FlotillaBytes.Json(value).As<T>()),
        key => ThroughQueueAsync(new JobQueue<T>("shapes", key), value, options: null),
    ];

    private Func<string, Task<T?>>[] GeneratedTrips<T>(T value, JsonTypeInfo<T> type) =>
    [
        key => WriteAndReadAsync(_db.PutAsync(key, value, type).AsTask(), () => _db.GetAsync(key, type).AsTask()),
        key => WriteAndReadAsync(_db.UpdateAsync(key, type, _ => value).AsTask(), () => _db.GetAsync(key, type).AsTask()),
        key => WriteAndReadAsync(
            InTransactionAsync(key, tx => tx.Put(key, value, type)), () => _db.TransactAsync(tx => tx.GetAsync(key, type))),
        _ => Task.FromResult(FlotillaBytes.Json(value, type).As(type)),
        key => ThroughQueueAsync(new JobQueue<T>("shapes", type, key), value, type.Options),
    ];

    private static async Task<T?> WriteAndReadAsync<T>(Task write, Func<Task<T?>> read)
    {
        await write;
        return await read();
    }

    private Task InTransactionAsync(string key, Action<FlotillaTransaction> write) => _db.TransactAsync(tx =>
    {
        tx.Put(key + "other", "a write that a refusal must discard");
        write(tx);
        return Task.CompletedTask;
    });

    private async Task<T?> ThroughQueueAsync<T>(JobQueue<T> queue, T value, JsonSerializerOptions? options)
    {
        await _db.EnqueueAsync(queue, value);
        var received = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddSingleton(_ => SharedCluster.Connect(shared.Cluster.ConnectionString, TimeProvider.System));
        builder.Services.AddSingleton(received);
        builder.AddFlotilla().WithPrefix(queue.Prefix).WithQueue<T>(queue.Name, options).WithWorker<T, Receiver<T>>(queue.Name);
        using var host = builder.Build();
        await host.StartAsync();
        var payload = await received.Task.WaitAsync(TimeSpan.FromMinutes(1));
        await host.StopAsync();
        return payload;
    }

    private sealed class Receiver<T>(TaskCompletionSource<T> received) : IJobHandler<T>
    {
        public Task HandleAsync(Job<T> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            received.TrySetResult(job.Payload);
            return Task.CompletedTask;
        }
    }
}
