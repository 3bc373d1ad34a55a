using System.Text;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Console;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Server.Tests.Http;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Tests.Console;

/// <summary>The listing behind the data browser. Keys are written with one character for each byte.</summary>
public sealed class KeyTreeTests
{
    private static readonly byte[] Hash = HashValue.Encode([default]);

    [Theory]
    [InlineData("", "a a/=3 b:=1 \u00ff:=1 \u00ff\u00ff")]
    [InlineData("a/", "a/ a/1 a/x:=1")]
    [InlineData("{redis:1}", "{redis:1}c:=1 {redis:1}k")]
    [InlineData("\u00ff", "\u00ff:=1 \u00ff\u00ff")]
    [InlineData("none", "")]
    public void A_level_has_its_own_records_and_a_group_for_each_next_prefix_but_no_other_database(string prefix, string expected)
    {
        var store = new Store(["a", "a/", "a/1", "a/x:1", "b:1", "{redis:1}k", "{redis:1}c:1", "{redis:x}k", "\u00ff:1", "\u00ff\u00ff"]);
        Assert.Equal(expected, string.Join(' ', store.List(prefix)));
    }

    [Fact]
    public void A_large_group_or_database_is_skipped_after_its_first_keys_and_without_reading_their_values()
    {
        var store = new Store([.. Keys("big/", 100_000), .. Keys("full/", 1000), .. Keys("{redis:1}", 100_000), "~"]);
        Assert.Equal(["big/=1000+", "full/=1000", "~"], store.List(""));
        Assert.InRange(store.KeysRead, 0, 10_000);
        Assert.InRange(store.ValuesRead, 0, 2 * KeyWalk.MaxEntries);
    }

    [Fact]
    public void The_end_of_a_page_does_not_make_a_count_inexact()
    {
        var prefixes = Enumerable.Range(100, 100).Select(static number => $"{number}/").ToArray();
        var store = new Store(prefixes.SelectMany(static prefix => Keys(prefix, 1000)));
        Assert.Equal(prefixes.Select(static prefix => $"{prefix}=1000"), store.List(""), StringComparer.Ordinal);
    }

    [Fact]
    public void A_filter_finds_a_rare_type_over_several_pages_of_limited_work_and_hides_groups_without_it()
    {
        HashSet<string> hashes = [with(StringComparer.Ordinal), "a/099990", "c049000", "d/000500"];
        var store = new Store([.. Keys("d/", 2000), .. Keys("a/", 100_000), .. Keys("b/", 50_000), .. Keys("c", 50_000)], hashes);
        var first = store.Page("", from: [], RecordType.Hash);
        Assert.Equal((0, 0, KeyWalk.MaxScans), (first.Records.Count, first.Groups.Count, store.Scans));
        Assert.Equal(Bytes($"a/{first.Searched:000000}"), first.Next);
        Assert.Equal(["a/=1", "c049000", "d/=1+"], store.List("", RecordType.Hash));
    }

    [Theory, InlineData(1), InlineData(2), InlineData(3), InlineData(4), InlineData(5), InlineData(6)]
    public void The_pages_add_up_to_all_readable_keys_however_short_the_scans_are(int seed)
    {
        var random = new Random(seed);
        var keys = Enumerable.Range(0, 3000).Select(_ => random.GetString("abcdefghijkl/:", random.Next(1, 6)))
            .ToHashSet(StringComparer.Ordinal);
        var hashes = keys.Where(_ => random.Next(4) == 0).ToHashSet(StringComparer.Ordinal);
        string[] readable = seed % 2 == 0 ? [""] : ["a", "c/a", "c/d", "k"];
        var store = new Store(keys, hashes) { Readable = readable, MaxScanLength = 20 * seed };
        foreach (var type in new RecordType?[] { null, RecordType.Hash })
        {
            var wanted = keys.Where(key => type is null || hashes.Contains(key))
                .Where(key => readable.Any(prefix => key.StartsWith(prefix, StringComparison.Ordinal)))
                .Order(StringComparer.Ordinal).ToArray();
            var level = wanted.GroupBy(FirstSegmentOf, StringComparer.Ordinal)
                .Select(static group => group.Key[^1] is '/' or ':' ? $"{group.Key}={group.Count()}" : group.Key);
            Assert.Equal(level, store.List("", type), StringComparer.Ordinal);
            Assert.Equal(wanted, store.List("", type, isFlat: true), StringComparer.Ordinal);
        }
    }

    [Fact]
    public async Task The_route_lists_what_a_user_may_read_and_says_that_it_is_not_all()
    {
        var access = new FakeAccess();
        var root = await access.AddAsync("root", "write");
        var ann = await access.AddAsync("ann", "read shop/a", "read user/");
        await using var door = await HttpFixture.StartAsync(authorizer: access.Authorizer());
        foreach (var key in new[] { "secret", "shop/a1", "shop/b1", "user/1", "user/2" })
        {
            await door.PutAsync($"/kv/{key}", "v", ("Authorization", $"Bearer {root}"));
        }

        var page = await door.GetAsync("/console/keys", ("Authorization", $"Bearer {ann}"));
        Assert.Equal(
            """{"items":[],"groups":[{"key":"shop/","keys":1,"isExact":true},{"key":"user/","keys":2,"isExact":true}],"""
                + "\"searched\":3,\"isRestricted\":true}",
            page.Text);
        (await door.GetAsync("/console/keys?prefix=secret", ("Authorization", $"Bearer {ann}"))).IsProblem(403, "forbidden");
    }

    [Fact]
    public async Task The_route_continues_at_its_cursor_and_refuses_what_it_does_not_know()
    {
        await using var door = await HttpFixture.StartAsync();
        foreach (var key in Keys("a/b/", KeyWalk.MaxEntries + 1))
        {
            await door.PutAsync($"/kv/{key}", "v");
        }

        var cursor = (await door.GetAsync("/console/keys?prefix=a/&flat&type=string")).Of("cursor");
        var last = await door.GetAsync($"/console/keys?cursor={cursor}&flat");
        var record = Assert.Single(last.Json.GetProperty("items").EnumerateArray());
        Assert.Equal(("a/b/000100", null), (record.GetProperty("key").GetString(), last.Of("cursor")));
        Assert.Contains("zset", (await door.GetAsync("/console/keys?type=json")).IsProblem(400, "bad_request"), StringComparison.Ordinal);
        (await door.GetAsync("/console/keys?cursor=x")).IsProblem(400, "bad_request");
    }

    private static IEnumerable<string> Keys(string prefix, int count) => Enumerable.Range(0, count).Select(i => $"{prefix}{i:000000}");

    private static string FirstSegmentOf(string key) => key.IndexOfAny(['/', ':']) is var at and >= 0 ? key[..(at + 1)] : key;

    private static byte[] Bytes(string key) => Encoding.Latin1.GetBytes(key);

    private static string Text(ReadOnlyMemory<byte> key) => Encoding.Latin1.GetString(key.Span);

    /// <summary>Answers the scans of a walk, and counts its work.</summary>
    private sealed class Store(IEnumerable<string> keys, HashSet<string>? hashes = null)
    {
        private readonly List<string> _keys = [.. keys.Order(StringComparer.Ordinal)];

        public string[]? Readable { get; init; }

        public int MaxScanLength { get; init; } = int.MaxValue;

        public int Scans { get; private set; }

        public int KeysRead { get; private set; }

        public int ValuesRead { get; private set; }

        /// <summary>The entries of all pages in key order: a record as its key, and a group as PREFIX=KEYS.</summary>
        public List<string> List(string prefix, RecordType? type = null, bool isFlat = false)
        {
            var entries = new List<(string Key, string Count)>();
            for (byte[]? from = []; from is not null;)
            {
                var page = Page(prefix, from, type, isFlat);
                Assert.InRange(page.Records.Count + page.Groups.Count, 0, KeyWalk.MaxEntries);
                Assert.All(page.Records, static record => Assert.False(record.Value.IsEmpty));
                entries.AddRange(page.Records.Select(static record => (Text(record.Key), "")));
                entries.AddRange(page.Groups.Select(static group => (Text(group.Prefix), $"={group.Keys}{(group.IsExact ? "" : "+")}")));
                from = page.Next;
            }

            return [.. entries.OrderBy(static entry => entry.Key, StringComparer.Ordinal).Select(static entry => entry.Key + entry.Count)];
        }

        public KeyWalk Page(string prefix, byte[] from, RecordType? type, bool isFlat = false)
        {
            var readable = (Readable ?? [prefix]).Select(static part => new ReadOnlyMemory<byte>(Bytes(part)));
            var walk = new KeyWalk(new KeyQuery(Bytes(prefix), from, type, isFlat), readable, maxBytes: 1 << 20);
            while (walk.NextScan is { } scan)
            {
                walk.Add(Answer(scan));
            }

            return walk;
        }

        private ScanAnswer Answer(ScanRequest scan)
        {
            var index = _keys.BinarySearch(Text(scan.From), StringComparer.Ordinal);
            var limit = Math.Min(scan.Limit, MaxScanLength);
            var found = _keys.Skip(index < 0 ? ~index : index).Take(limit + 1)
                .TakeWhile(key => key.StartsWith(Text(scan.Prefix), StringComparison.Ordinal)).ToList();
            var records = found.Take(limit).Select(key => new Data.Record(Bytes(key), ValueOf(key, scan), default, 0)).ToList();
            Scans++;
            KeysRead += records.Count;
            ValuesRead += scan.OmitsValues ? 0 : records.Count;
            var next = found.Count > limit ? Bytes(found[^1]) : default(ReadOnlyMemory<byte>?);
            return new ScanAnswer(ResultCode.Ok, records, next, default, default, null, null);
        }

        // A scan without values still tells the type.
        private byte[] ValueOf(string key, ScanRequest scan) => hashes?.Contains(key) == true ? Hash : scan.OmitsValues ? [] : [1];
    }
}
