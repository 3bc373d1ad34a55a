// ASP.NET's distributed cache counts and reads until it is ended: aspnet-cache NAME PORT. A cache has no INCR, so it stores the number
// that it has read, plus one. judge.py describes the output.
#:package Microsoft.Extensions.Caching.StackExchangeRedis@10.*
#:package Microsoft.Extensions.Logging.Console@10.*
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using StackExchange.Redis;

var loggers = LoggerFactory.Create(log => log.SetMinimumLevel(LogLevel.Warning).AddSimpleConsole(to => to.SingleLine = true));
var options = ConfigurationOptions.Parse($"127.0.0.1:{args[1]}");
options.LoggerFactory = loggers;
var cache = new ServiceCollection().AddSingleton(loggers).AddLogging()
    .AddStackExchangeRedisCache(redis => redis.ConfigurationOptions = options)
    .BuildServiceProvider().GetRequiredService<IDistributedCache>();
var sliding = new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromHours(1) };
var pause = TimeSpan.FromMilliseconds(100);
await Task.WhenAll(Enumerable.Range(0, 6).Select(async i =>
{
    for (var (key, number) = ($"{args[0]}:{i}", 0L); ; await Task.Delay(pause))
    {
        await AttemptAsync("incr", key, async () =>
        {
            await cache.SetStringAsync(key, $"{number + 1}", sliding);
            return number + 1;
        });
        while (!await AttemptAsync("get", key, async () => number = long.Parse(await cache.GetStringAsync(key) ?? "0")))
        {
            await Task.Delay(pause);
        }
    }
}));

static async Task<bool> AttemptAsync(string command, string key, Func<Task<long>> run)
{
    try
    {
        Console.WriteLine($"{command} {key} {await run()}");
        return true;
    }
    catch (Exception e) when (e is RedisException or RedisTimeoutException)
    {
        Console.WriteLine($"{command}? {key} {e.Message}");
        return false;
    }
}
