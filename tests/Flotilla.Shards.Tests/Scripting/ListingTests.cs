using Flotilla.Shards.Requests;

namespace Flotilla.Shards.Tests.Scripting;

/// <summary>Commands about the names of a database in scripts, beyond what a replica may hold at once.</summary>
public sealed class ListingTests
{
    private const string ScanAll = """
        local function scan(...)
          local cursor, found, pages = '0', {}, 0
          repeat
            local page = redis.call('scan', cursor, ...)
            cursor, pages = page[1], pages + 1
            for _, key in ipairs(page[2]) do found[#found + 1] = key end
          until cursor == '0'
          return found, pages
        end

        """;

    private readonly ScriptedReplicas _shard = new();

    public ListingTests()
    {
        _ = _shard.Run("for i = 100, 399 do redis.call('set', 'a' .. i, ('x'):rep(200)) redis.call('sadd', 'b' .. i, 1) end");
        _shard.Replicas.Limits = EntryLimits.Default with { RangeRecords = 2 };
    }

    [Fact]
    public void A_scan_heeds_its_count_pattern_and_type()
    {
        Assert.Equal(":60012|", _shard.Run($"{ScanAll} local keys, pages = scan('count', 50) return #keys * 100 + pages"));
        Assert.Equal(":10002|", _shard.Run($"{ScanAll} local keys, pages = scan('match', 'a2*', 'count', 50) return #keys * 100 + pages"));
        Assert.Equal(":300|", _shard.Run($"{ScanAll} return #scan('type', 'set')"));
    }

    [Fact]
    public void A_pattern_with_a_prefix_reads_only_its_range()
    {
        var before = _shard.Replicas.DiskReads;
        Assert.Equal(":10|", _shard.Run("return #redis.call('keys', 'a25*')"));
        var few = _shard.Replicas.DiskReads - before;
        Assert.Equal(":10|", _shard.Run("return #redis.call('keys', '?25[0-4]')"));
        Assert.InRange(_shard.Replicas.DiskReads - before, 10 * few, long.MaxValue);
    }

    [Fact]
    public void Listings_show_the_changes_of_their_script_and_no_expired_key()
    {
        _ = _shard.Run("redis.call('pexpire', 'a251', 5)");
        _shard.Replicas.NowMs += 10;
        Assert.Equal("*2|*3|$4|a250|$5|a250x|$4|a253|:599|", _shard.Run("""
            redis.call('del', 'a252') redis.call('set', 'a250x', 1)
            return {redis.call('keys', 'a25[0-3]*'), redis.call('dbsize')}
            """));
    }

    [Fact]
    public void A_script_deletes_while_it_scans_and_flushes_its_database()
    {
        Assert.Equal(":300|", _shard.Run("""
            local cursor = '0'
            repeat
              local page = redis.call('scan', cursor, 'match', 'a*', 'count', 40)
              cursor = page[1]
              if #page[2] > 0 then redis.call('del', unpack(page[2])) end
            until cursor == '0'
            return redis.call('dbsize')
            """));
        Assert.Equal(":1|", _shard.Run("redis.call('flushdb') redis.call('set', 'new', 1) return redis.call('dbsize')"));
        Assert.Equal(":1", _shard.Replicas.Multi("DBSIZE"));
    }
}
