// StackExchange.Redis counts and reads until it is ended: stackexchange NAME PORT. It finds out by itself whether that is a cluster.
// judge.py describes the output.
#:package StackExchange.Redis@3.*
#:package Microsoft.Extensions.Logging.Console@10.*
using Microsoft.Extensions.Logging;
using StackExchange.Redis;

var options = ConfigurationOptions.Parse($"127.0.0.1:{args[1]}");
options.LoggerFactory = LoggerFactory.Create(log => log.SetMinimumLevel(LogLevel.Warning).AddSimpleConsole(to => to.SingleLine = true));
var redis = await ConnectionMultiplexer.ConnectAsync(options);
redis.ErrorMessage += (_, e) => Console.WriteLine($"{e.EndPoint}: {e.Message}");
redis.InternalError += (_, e) => Console.WriteLine($"{e.EndPoint}: {e.Exception.Message}");
var db = redis.GetDatabase();
await Task.WhenAll(Enumerable.Range(0, 6).Select(async i =>
{
    for (var key = $"{args[0]}:{i}"; ; await Task.Delay(Pause()))
    {
        await AttemptAsync("incr", key, () => db.StringIncrementAsync(key));
        while (!await AttemptAsync("get", key, async () => (long)await db.StringGetAsync(key)))
        {
            await Task.Delay(Pause());
        }
    }
}));

static TimeSpan Pause() => TimeSpan.FromMilliseconds(100);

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
