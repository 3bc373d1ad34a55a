// Reads through the client-side cache of FreeRedis: free-redis PORT. For each key on its input, it prints the value.
#:package FreeRedis@1.5.5
using FreeRedis;

using var client = new RedisClient($"127.0.0.1:{args[0]}");
client.UseClientSideCaching(new ClientSideCachingOptions { Capacity = 100 });
while (Console.ReadLine() is { } key)
{
    try
    {
        Console.WriteLine(client.Get(key));
    }
    catch (RedisServerException e)
    {
        Console.WriteLine($"failed: {e.Message}");
    }
}
