using System.Diagnostics;
using Flotilla.Client;
using Flotilla.Extensions;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.Caching.Hybrid;
using StackExchange.Redis;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane.StackExchangeRedis;

// The application of tests/soak/shop.sh: with --redis ADDRESS on Redis, else on Flotilla. Times are nanoseconds of the machine's clock.
var builder = WebApplication.CreateBuilder(args);
builder.Logging.ClearProviders();
builder.Services.AddSession();
if (builder.Configuration["redis"] is { } redis)
{
    builder.Services.AddStackExchangeRedisCache(options => options.Configuration = redis);
    builder.Services.AddDataProtection().PersistKeysToStackExchangeRedis(ConnectionMultiplexer.Connect(redis));
    Configure(builder.Services.AddFusionCache().WithSystemTextJsonSerializer().WithRegisteredDistributedCache().AsHybridCache()
        .WithBackplane(new RedisBackplane(new RedisBackplaneOptions { Configuration = redis })));
}
else
{
    builder.Configuration.AddFlotilla();
    builder.AddFlotilla().WithHybridCache(Configure).WithDistributedCache().WithDataProtection();
}

var app = builder.Build();

// The session middleware calls the store for every request that passes through it.
app.UseWhen(http => http.Request.Path.StartsWithSegments("/session"), branch => branch.UseSession());
var cache = app.Services.GetRequiredService<HybridCache>();
var cachedOnly = new HybridCacheEntryOptions { Flags = HybridCacheEntryFlags.DisableUnderlyingData };

app.MapPut("/session/{value}", (string value, HttpContext http) => http.Session.SetString("value", value));
app.MapGet("/session", (HttpContext http) => http.Session.GetString("value") ?? "");
app.MapPut("/cache/{key}/{value}", (string key, int value) => BeginAsync(() => cache.SetAsync(key, value).AsTask()));
app.MapGet("/cache/{key}", ReadAsync);
app.MapGet("/cache/{key}/{value}", (string key, int value) => UntilAsync(async () => await ReadAsync(key) == value));
app.MapPut("/setting/{key}/{value}", (string key, string value, HttpContext http) =>
    BeginAsync(() => http.RequestServices.GetRequiredService<IFlotillaDatabase>().PutAsync("config/setting", key + value).AsTask()));
app.MapGet("/setting/{key}/{value}", (string key, string value) =>
    UntilAsync(() => Task.FromResult(app.Configuration["setting"] == key + value)));
app.Run();

// 0 if the cache has no value, so that the application would ask its database.
async Task<int> ReadAsync(string key) => await cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(0), cachedOnly);

static void Configure(IFusionCacheBuilder fusion) => fusion.WithDefaultEntryOptions(entry =>
{
    entry.Duration = TimeSpan.FromMinutes(10);
    entry.DistributedCacheHardTimeout = TimeSpan.FromMilliseconds(250);
    entry.ReThrowDistributedCacheExceptions = true;
});

static async Task<long> BeginAsync(Func<Task> write)
{
    var began = Stopwatch.GetTimestamp();
    await write();
    return began;
}

// Gives up after 2 s. The runtime's timers are coarser than this sleep.
static async Task<long> UntilAsync(Func<Task<bool>> isSeen)
{
    var began = Stopwatch.GetTimestamp();
    while (!await isSeen() && Stopwatch.GetElapsedTime(began).TotalSeconds < 2)
    {
        Thread.Sleep(1);
    }

    return Stopwatch.GetTimestamp();
}
