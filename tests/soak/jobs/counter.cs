// counter JOBS FOLDER HOST:PORT,…: StackExchange.Redis finds the master at these Sentinels, and counts until it is killed.
// See ../sentinel.sh.
#:package StackExchange.Redis@3.*
using StackExchange.Redis;

var redis = await ConnectionMultiplexer.ConnectAsync($"{args[2]},serviceName=flotilla");
while (true)
{
    try
    {
        var counts = await Task.WhenAll(Enumerable.Range(0, 50).Select(_ => redis.GetDatabase().StringIncrementAsync("counter")));
        File.AppendAllLines($"{args[1]}/accepted", counts.Select(static count => $"{count}"));
        File.AppendAllLines($"{args[1]}/done", counts.Select(static count => $"{count}"));
    }
    catch (Exception e) when (e is RedisException or RedisTimeoutException or ObjectDisposedException)
    {
        Console.WriteLine(e.Message);
    }
}
